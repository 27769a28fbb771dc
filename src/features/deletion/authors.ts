// Records which token has made a deletion. The record is a value of the state log, so that the tombstone stays one that earlier
// releases can read. It is written first: a crash may leave a record without a deletion, never the reverse.
import {
  fromNative,
  hasCode,
  invalidArgument,
  isStateLost,
  mayBeWritten,
} from '../../base/errors.js'
import { parseJson } from '../../base/platform.js'
import { readUuid } from '../../log/codec/uuid.js'
import type { StoreContext } from '../../log/context.js'
import { decodeRecord, encodeRecord } from '../../log/state/records.js'
import type { FencingToken, Writer } from '../../log/writer.js'
import type { Deleted, Deletion } from '../../types/index.js'
import { DELETE, DELETE_V2, type Removal } from './calls.js'

const AUTHORS = 'deletion/'

/** Returns the same store, whose deletions and redactions are made in the name of a token. */
export function withAuthor(open: StoreContext, by: string | undefined): StoreContext {
  const writer: Writer = {
    isOverRpc: open.writer.isOverRpc,
    call: (declared, args, call) =>
      declared.name === DELETE.name || declared.name === DELETE_V2.name
        ? (open.writer.call(DELETE_V2, { ...(args as Removal), by }, call as never) as never)
        : open.writer.call(declared, args, call),
    beginClosing: () => open.writer.beginClosing(),
    close: () => open.writer.close(),
  }
  return Object.create(open, { writer: { value: writer } })
}

/** Runs a deletion in the engine after recording its author, if it has one. */
export async function recordingAuthor(
  { state, session }: StoreContext,
  { id, by, append }: Removal,
  fencingTokens: readonly FencingToken[],
  remove: () => Promise<string>,
): Promise<string> {
  if (by === undefined || append === null) return remove()
  const uuid = readUuid(id, 0)
  const name = AUTHORS + uuid
  const set = (value: Uint8Array | undefined): Promise<void> =>
    state.commit([{ kind: 'node', name, value, restsOn: -1 }], fencingTokens)
  const isStored = async (): Promise<boolean> => (await session.addon.decision(id, false)) !== null
  // A record that stays is never shown.
  const dropIfUnused = (): Promise<void> =>
    isStored()
      .then((is) => (is ? undefined : set(undefined)))
      .catch(() => {})

  // The client chooses the id, and must not replace the author of another deletion with it.
  if ((await state.get('node', name)) !== undefined && (await isStored()))
    throw invalidArgument('id', 'is that of an earlier deletion: use a new one')
  await set(encodeRecord({ by }))
  try {
    const text = await remove()
    const deleted = parseJson(text) as Deleted
    if (deleted.events === 0 || deleted.id !== uuid) await dropIfUnused()
    return text
  } catch (error) {
    if (!mayBeWritten(fromNative(error))) await dropIfUnused()
    throw error
  }
}

/** Sets `by` in the deletions that have an author. */
export async function addAuthors(
  { state }: StoreContext,
  deletions: readonly Deletion[],
): Promise<void> {
  const add = async (deletion: Deletion): Promise<void> => {
    // The deletions are needed most when a store is damaged.
    const value = await state.get('node', AUTHORS + deletion.id).catch((error: unknown) => {
      if (!hasCode(error, 'ERR_CORRUPT') && !isStateLost(error)) throw error
    })
    if (value) Object.assign(deletion, { by: (decodeRecord(value) as Deletion).by })
  }
  await Promise.all(deletions.filter(({ kind }) => kind !== 'retention').map(add))
}
