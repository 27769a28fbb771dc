// Records which token made a deletion. The author is a separate value in the state log, because a tombstone has no
// field for it. It is written first, so a crash may leave an author without a deletion, but never the
// reverse.

import type { FencingToken, Writer } from '../core/calls/writer.js'
import { readUuid } from '../core/codec/uuid.js'
import type { StoreContext } from '../core/context.js'
import {
  fromNative,
  hasCode,
  invalidArgument,
  isStateLost,
  mayBeWritten,
} from '../core/errors/errors.js'
import { parseJson } from '../core/loop/platform.js'
import { decodeRecord, encodeRecord } from '../core/state/records.js'
import type { Deleted, Deletion } from '../types/index.js'
import { DELETE, type Removal } from './calls.js'

const AUTHORS = 'deletion/'

/** Returns a view of the store whose deletions and redactions are attributed to the token named `by`. */
export function withAuthor(context: StoreContext, by: string | undefined): StoreContext {
  const writer: Writer = {
    call: (declared, args, call) =>
      declared.name === DELETE.name
        ? (context.writer.call(DELETE, { ...(args as Removal), by }, call as never) as never)
        : context.writer.call(declared, args, call),
    beginClosing: () => context.writer.beginClosing(),
    close: () => context.writer.close(),
  }
  return Object.create(context, { writer: { value: writer } })
}

/** Records the author of a deletion, if it has one, and then calls `remove`. */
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
    state.commit([{ kind: 'node', name, value, dependsOn: -1 }], fencingTokens)
  const isStored = async (): Promise<boolean> => (await session.addon.decision(id, false)) !== null
  // A failure is ignored, because an author without a deletion is never shown.
  const dropIfUnused = (): Promise<void> =>
    isStored()
      .then((is) => (is ? undefined : set(undefined)))
      .catch(() => {})

  // The client chooses the id, so it must not be able to overwrite the author of an earlier deletion.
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

/** Sets `by` on each deletion that has a recorded author. */
export async function addAuthors(
  { state }: StoreContext,
  deletions: readonly Deletion[],
): Promise<void> {
  const add = async (deletion: Deletion): Promise<void> => {
    // The list of deletions matters most when a store is damaged, so an unreadable author does not fail it.
    const value = await state.get('node', AUTHORS + deletion.id).catch((error: unknown) => {
      if (!hasCode(error, 'ERR_CORRUPT') && !isStateLost(error)) throw error
    })
    if (value) Object.assign(deletion, { by: (decodeRecord(value) as Deletion).by })
  }
  await Promise.all(deletions.filter(({ kind }) => kind !== 'retention').map(add))
}
