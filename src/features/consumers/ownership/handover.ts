// What the processes that have a consumer leave for its next owner. Only the owner may write the consumer's record, so this
// is a value of its own.

import { createHash } from 'node:crypto'
import { stringifyJson } from '../../../base/platform.js'
import type { StoreContext } from '../../../log/context.js'
import type { CheckedFilter } from '../../../log/read/filter.js'
import { decodeRecord, encodeRecord } from '../../../log/state/records.js'
import type { StateLog } from '../../../log/state/state-log.js'
import type { Checkpoint } from '../../../types/index.js'
import { NOTE_HANDOVER } from '../calls.js'
import type { ConsumerContext } from '../context.js'
import { handoverName, nullIfLost, readRecord } from '../state/records.js'

const MAX_FINISHED = 64
const MAX_RELEASES = 8

/** Filters that the consumer had up to a position. */
export interface Period {
  readonly filters: readonly CheckedFilter[]
  readonly upTo: number
}

export interface Handover {
  /** The note counts only if the consumer's record has the same `since`. */
  readonly since: string
  /** Events whose handlers have succeeded in a process that had lost the consumer by then. */
  readonly finished: readonly Checkpoint[]
  /** Standbys with other filters than the owner's, and the consumer's position when the first of each came. */
  readonly waiting: readonly (readonly [filtersId: string, after: number])[]
  /** The earlier filters, oldest first. */
  readonly periods: readonly Period[]
}

export type HandoverNote =
  | { readonly finished: readonly Checkpoint[] }
  | { readonly waits: string; readonly after: number }
  | { readonly begins: string; readonly ended: Period }

export const idOf = (filters: readonly CheckedFilter[]): string =>
  createHash('sha256').update(stringifyJson(filters)).digest('base64url')

/** Returns null if the note is lost. A consumer can run without it. */
const read = (state: StateLog, name: string): Promise<Uint8Array | undefined | null> =>
  state.get('waiting', handoverName(name)).catch(nullIfLost)

function decode(bytes: Uint8Array | undefined, since: string): Handover {
  const stored = bytes && (decodeRecord(bytes) as Handover)
  return stored?.since === since ? stored : { since, finished: [], waiting: [], periods: [] }
}

export async function readHandover(
  state: StateLog,
  name: string,
  since: string,
): Promise<Handover> {
  return decode((await read(state, name)) ?? undefined, since)
}

export async function removeHandover(state: StateLog, name: string): Promise<void> {
  if ((await read(state, name)) !== undefined)
    await state.set('waiting', handoverName(name), undefined, -1)
}

/** Replaces the earlier filters of a consumer by what `erase` leaves of them. */
export async function erasePeriods(
  state: StateLog,
  name: string,
  erase: (filters: Period['filters']) => Promise<Period['filters']>,
): Promise<void> {
  for (;;) {
    const before = await read(state, name)
    if (!before) return
    const handover = decodeRecord(before) as Handover
    const periods: Period[] = []
    for (const period of handover.periods)
      periods.push({ ...period, filters: await erase(period.filters) })
    const after = encodeRecord({ ...handover, periods })
    if (Buffer.compare(before, after) === 0) return
    if (await state.replace('waiting', handoverName(name), before, after)) return
  }
}

/** Never rejects: a server of an older version lacks the call, and the consumer has to run all the same. */
export function sendNote(
  { writer }: StoreContext,
  name: string,
  since: string,
  note: HandoverNote,
): Promise<void> {
  return writer.call(NOTE_HANDOVER, { name, since, note }).catch(() => {})
}

function withNote(handover: Handover, note: HandoverNote): Handover {
  const { finished, waiting, periods } = handover
  if ('finished' in note) {
    const all = new Set([...finished, ...note.finished])
    return { ...handover, finished: [...all].slice(-MAX_FINISHED) }
  }
  const id = 'waits' in note ? note.waits : note.begins
  const others = waiting.filter(([other]) => other !== id)
  if ('begins' in note) {
    const isKnown = stringifyJson(periods.at(-1)) === stringifyJson(note.ended)
    const all = isKnown ? periods : [...periods, note.ended]
    return { ...handover, waiting: others, periods: all.slice(-MAX_RELEASES) }
  }
  const after = Math.min(note.after, waiting.find(([other]) => other === id)?.[1] ?? note.after)
  return { ...handover, waiting: [...others, [id, after] as const].slice(-MAX_RELEASES) }
}

export interface NamedNote {
  readonly name: string
  readonly since: string
  readonly note: HandoverNote
}

/** The writer's side. A note that comes twice changes nothing. */
export function noteHandover(
  { state, owners }: ConsumerContext,
  { name, since, note }: NamedNote,
): Promise<void> {
  return owners.inOrder(async () => {
    const record = await readRecord(state, name)
    if (record?.since !== since || ('waits' in note && note.waits === idOf(record.filters))) return
    await state.change('waiting', handoverName(name), (bytes) =>
      encodeRecord(withNote(decode(bytes, since), note)),
    )
  })
}
