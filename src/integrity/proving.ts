// Signs heads, and formats proofs as text. The signing key never leaves the process that it was passed to.

import type { NativeTreeHead } from '../core/addon/binding.js'
import type { StoreContext } from '../core/context.js'
import { invalidArgument, keyError } from '../core/errors/errors.js'
import { beforeRead } from '../core/read/current.js'
import { isAheadOfNode, type Session } from '../core/read/session.js'
import { integer } from '../core/validate/options.js'
import { formatHead, PROOF_FORMAT } from '../proof/signed-formats.js'
import { CONSISTENCY, INCLUSION, TREE_HEAD } from './calls.js'
import { protection } from './options.js'
import { type Signer, signNote } from './signer.js'

const HASH_BYTES = 32

export const base64 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64')

const hashesIn = (path: Uint8Array): string[] =>
  Array.from({ length: path.length / HASH_BYTES }, (_, nth) =>
    base64(path.subarray(nth * HASH_BYTES, (nth + 1) * HASH_BYTES)),
  )

const count = (value: unknown, argument: string): number =>
  integer(value, argument, 0, Number.MAX_SAFE_INTEGER)

/** Runs work that refers to positions. If a node does not have them yet, it catches up and runs the work again. */
export function withCatchUp<T>(session: Session, work: () => Promise<T>): Promise<T> {
  return work().catch(async (error: unknown) => {
    if (!isAheadOfNode(session, error)) throw error
    await session.catchUp?.()
    return work()
  })
}

function signerOf(context: StoreContext): Signer {
  const integrity = protection(context)
  if (integrity?.signer !== undefined) return integrity.signer
  throw keyError(
    'missing',
    'The store has no signer for heads: open it with integrity.keys and integrity.signer where its files are.',
  )
}

const signed = ({ size, root }: NativeTreeHead, signer: Signer): string =>
  signNote(formatHead({ origin: signer.name, size, root: base64(root) }), signer)

export async function signHead(context: StoreContext): Promise<string> {
  const { session } = context
  if (session.catchesUpToRead) await beforeRead(session)
  const { server } = session.native
  if (server !== undefined) return await server.signHead()
  const signer = signerOf(context)
  return signed(await context.writer.call(TREE_HEAD, undefined), signer)
}

export async function proveEvent(context: StoreContext, at: unknown, of: unknown): Promise<string> {
  const [position, size] = [count(at, 'position'), of === undefined ? of : count(of, 'size')]
  if (size !== undefined && size <= position)
    throw invalidArgument('size', `must be above the position ${position}, not ${size}`)
  const { session, writer } = context
  if (session.catchesUpToRead) await beforeRead(session)
  const { server } = session.native
  if (server !== undefined) return await server.proveEvent(position, size)
  const signer = signerOf(context)
  const { head, extra, path } = await withCatchUp(session, () =>
    writer.call(INCLUSION, [position, size]),
  )
  const lines = [PROOF_FORMAT, `extra ${base64(extra)}`, `index ${position}`, ...hashesIn(path)]
  return `${lines.join('\n')}\n\n${signed(head, signer)}`
}

export async function proveConsistency(
  { session, writer }: StoreContext,
  older: unknown,
  newer: unknown,
): Promise<string[]> {
  const [from, to] = [count(older, 'from'), count(newer, 'to')]
  if (from > to) throw invalidArgument('from', `must be at most the newer size ${to}, not ${from}`)
  session.refuseIfClosed()
  return hashesIn(await withCatchUp(session, () => writer.call(CONSISTENCY, [from, to])))
}
