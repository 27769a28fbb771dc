// The handover: what standbys, former owners and operators record about a consumer. Only the current owner may write
// the consumer's record, so the handover is a separate value in the state log. Processes change it by sending notes to
// the writer.

import { createHash } from 'node:crypto'
import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import { fromNative } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countMissed } from '../../core/read/missed.js'
import type { Session } from '../../core/read/session.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { StateLog } from '../../core/state/state-log.js'
import type { Checkpoint } from '../../types/index.js'
import { NOTE_HANDOVER } from '../calls.js'
import { type ConsumerRecord, handoverName, nullIfLost, readRecord } from '../state/records.js'
import type { Acknowledgement, HandoverNote, NamedNote, Period } from './protocol.js'

/** How many finished events a handover remembers. */
const MAX_FINISHED = 64
/** How many sets of filters it remembers, both of standbys and of earlier periods. */
const MAX_FILTER_SETS = 8

export interface Handover {
  /** The handover is valid only if this equals the `since` of the consumer's record, so a reset discards it. */
  readonly since: string
  /** Events whose handlers succeeded in a process that had already lost the consumer. */
  readonly finished: readonly Checkpoint[]
  /** The filters of standbys that differ from the owner's, each with the checkpoint when its first standby arrived. */
  readonly waiting: readonly (readonly [filtersId: string, after: number])[]
  /** The consumer's earlier filters, oldest first. */
  readonly periods: readonly Period[]
  readonly acknowledged?: Acknowledgement
  /** The sum of what the consumer's losses add to its loss mark. */
  readonly losses?: number
  /** The number of the store's expiries before the last loss to a deadline. That loss counts once there are more. */
  readonly expiry?: number
  /** The position of the last event that was counted because it was lost to damage. */
  readonly damagedAt?: number | undefined
}

/** The loss mark of a consumer that has no loss noted. */
const FIRST_MARK = 1

export const filtersIdOf = (filters: readonly CheckedFilter[]): string =>
  createHash('sha256').update(stringifyJson(filters)).digest('base64url')

/** Returns null if the handover was lost to damage. A consumer can run without it. */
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

/** Passes each period's filters through `erase`, which removes the names that only deleted events had. */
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

/**
 * Sends a note to the writer. It never rejects, because the consumer must run even if the note cannot be stored.
 */
export function sendNote(
  { writer }: StoreContext,
  name: string,
  since: string,
  note: HandoverNote,
): Promise<void> {
  return writer.call(NOTE_HANDOVER, { name, since, note }).catch(() => {})
}

/**
 * Returns the note for a consumer that begins at a checkpoint, if it needs one. The start of the log means the events
 * that are left, so those that are gone by then count as acknowledged.
 */
export async function noteOfStart(
  { session }: StoreContext,
  filters: readonly CheckedFilter[],
  after: Checkpoint | number,
): Promise<HandoverNote | undefined> {
  const missed = positionOf(after) < 0 ? await countMissed(session, filters, {}) : 0
  if (missed === 0) return undefined
  const damagedAt = await newestDamaged(session, filters, after)
  const { losses = 0 } = withDamage(decode(undefined, ''), damagedAt)
  return { acknowledged: { mark: FIRST_MARK + losses, missed }, damagedAt, isOfStart: true }
}

/** Adds the expiries that have no note to the mark that a starting consumer acknowledges. Only the writer can count them. */
export function withUnannounced({ addon }: Session, named: NamedNote): NamedNote {
  const { note } = named
  if (!('isOfStart' in note)) return named
  const mark = note.acknowledged.mark + addon.unannouncedExpiries
  return { ...named, note: { ...note, acknowledged: { ...note.acknowledged, mark } } }
}

/** Returns a consumer's present loss mark, the damage that it includes, and the last acknowledgement. */
export async function readLosses(
  { session, state }: StoreContext,
  name: string,
  { since, filters, after }: ConsumerRecord,
): Promise<Pick<Handover, 'acknowledged' | 'damagedAt'> & { readonly mark: number }> {
  const damagedAt = await newestDamaged(session, filters, after)
  const handover = withDamage(await readHandover(state, name, since), damagedAt)
  const { losses = 0, expiry = -1 } = handover
  const announced = expiry < session.native.expiries ? 0 : 1
  return { ...handover, mark: FIRST_MARK + losses - announced + session.addon.unannouncedExpiries }
}

/** Returns the position of the newest matching event after a checkpoint that a repair has given up. */
export async function newestDamaged(
  session: Session,
  filters: readonly CheckedFilter[],
  after: Checkpoint | number,
): Promise<number | undefined> {
  if (!session.native.hasLost || filters.length === 0) return undefined
  const spec = session.specOf(filters, { after: positionOf(after) })
  const found = await session.native.newestLost(spec).catch((error: unknown) => {
    throw fromNative(error)
  })
  return found?.position
}

const withLosses = (handover: Handover, losses: number, cause?: Partial<Handover>): Handover => ({
  ...handover,
  ...cause,
  losses: (handover.losses ?? 0) + losses,
})

/**
 * A repair runs without the state log, so its losses are counted by whichever process first finds them. The position is
 * added, so that a second repair raises the mark even if the first has no note yet.
 */
const withDamage = (handover: Handover, damagedAt: number | undefined): Handover =>
  damagedAt === undefined || damagedAt === handover.damagedAt
    ? handover
    : withLosses(handover, damagedAt + 1, { damagedAt })

function withNote(handover: Handover, note: HandoverNote): Handover {
  const { finished, waiting, periods } = handover
  if ('acknowledged' in note) {
    const { mark = 0, missed = 0 } = handover.acknowledged ?? {}
    const acknowledged = {
      mark: Math.max(mark, note.acknowledged.mark),
      missed: Math.max(missed, note.acknowledged.missed),
    }
    return { ...withDamage(handover, note.damagedAt), acknowledged }
  }
  if ('losses' in note) {
    const { losses, damagedAt = handover.damagedAt } = note
    return withLosses(handover, losses, { damagedAt })
  }
  if ('damagedAt' in note) return withDamage(handover, note.damagedAt)
  if ('expiry' in note) {
    const { expiry = -1 } = handover
    if (note.expiry === expiry) return handover
    return withLosses(handover, 1, { expiry: Math.max(expiry, note.expiry) })
  }
  if ('finished' in note) {
    const all = new Set([...finished, ...note.finished])
    return { ...handover, finished: [...all].slice(-MAX_FINISHED) }
  }
  const id = 'waits' in note ? note.waits : note.begins
  const others = waiting.filter(([other]) => other !== id)
  if ('begins' in note) {
    const isKnown = stringifyJson(periods.at(-1)) === stringifyJson(note.ended)
    const all = isKnown ? periods : [...periods, note.ended]
    return { ...handover, waiting: others, periods: all.slice(-MAX_FILTER_SETS) }
  }
  const after = Math.min(note.after, waiting.find(([other]) => other === id)?.[1] ?? note.after)
  return { ...handover, waiting: [...others, [id, after] as const].slice(-MAX_FILTER_SETS) }
}

/** Applies a note in the writer. Applying it twice changes nothing, except that it may count a loss twice. */
export async function applyNote(state: StateLog, { name, since, note }: NamedNote): Promise<void> {
  const record = await readRecord(state, name)
  if (record?.since !== since || ('waits' in note && note.waits === filtersIdOf(record.filters)))
    return
  await state.change('waiting', handoverName(name), (bytes) => {
    const before = decode(bytes, since)
    const after = withNote(before, note)
    return after === before ? bytes : encodeRecord(after)
  })
}
