// @ts-check
// Keeps views true while they are open. A view drops what the store no longer has, and one that could not be refreshed
// says so.
import { Problem } from './api.js'
import { h, showing } from './dom.js'
import { onBeat, pulse } from './pulse.js'
import { session } from './session.js'

/** @typedef {(signal: AbortSignal) => Promise<unknown>} Read */

/** A read is reported as overdue after the first time, and begun again after the second. */
const [OVERDUE_MS, TIMEOUT_MS] = [8000, 120_000]
/** The shortest pause between the reads of a limited token, and how many times as long as its last read the pause is. */
const [LIMITED_PAUSE_MS, LIMITED_PAUSE_FACTOR] = [4000, 10]

/** @type {Map<Read, { subject: string, error: unknown }>} The reads of the current view whose last attempt failed. */
export const stale = new Map()

/**
 * Calls `read` after each successful poll, unless it is still running. Returns a function that calls it at once, and
 * never rejects.
 * @param {string} subject What it reads, such as `the consumers`.
 * @param {Read} read
 * @param {AbortSignal} signal
 */
export function keepFresh(subject, read, signal) {
  /** @type {AbortController | undefined} */
  let reading
  /** @param {unknown} error */
  const note = (error) =>
    error === undefined || signal.aborted ? stale.delete(read) : stale.set(read, { subject, error })
  async function refresh() {
    // An older answer must not replace a newer one.
    reading?.abort()
    const own = new AbortController()
    reading = own
    const overdue = setTimeout(
      note,
      OVERDUE_MS,
      new Problem(0, 'The server has not responded yet.'),
    )
    const error = await read(
      AbortSignal.any([signal, own.signal, AbortSignal.timeout(TIMEOUT_MS)]),
    ).then(
      () => undefined,
      (error) => error,
    )
    clearTimeout(overdue)
    if (reading !== own) return
    reading = undefined
    note(error)
  }
  onBeat(() => reading === undefined && pulse.error === undefined && refresh(), signal)
  signal.addEventListener('abort', () => stale.delete(read))
  return refresh
}

/**
 * Calls `read` whenever events may have been deleted, redacted, restored or expired since this call. A limited token is
 * not told when that happens, so it reads at intervals.
 * @param {string} subject
 * @param {Read} read
 * @param {AbortSignal} signal
 * @param {string} [revision] The store's revision before the view last read it.
 */
export function afterRemovals(subject, read, signal, revision = pulse.revision) {
  let dueAt = Date.now() + LIMITED_PAUSE_MS
  /** @param {AbortSignal} signal */
  async function readIfChanged(signal) {
    const [start, present] = [Date.now(), pulse.revision]
    if (session.isLimited ? start < dueAt : present === revision) return
    await read(signal)
    revision = present
    dueAt = Date.now() + Math.max(LIMITED_PAUSE_MS, LIMITED_PAUSE_FACTOR * (Date.now() - start))
  }
  keepFresh(subject, readIfChanged, signal)
}

/**
 * Shows what `read` returns, and reads it again after removals. It rejects if the first read fails.
 * @template Data
 * @param {string} subject
 * @param {(signal: AbortSignal) => Promise<Data>} read
 * @param {(data: Data) => import('./dom.js').Child} draw
 * @param {AbortSignal} signal
 */
export async function current(subject, read, draw, signal) {
  const place = h('div', { class: 'stack' })
  const [show, { revision }] = [showing(place, draw), pulse]
  show(await read(signal))
  afterRemovals(subject, async (signal) => show(await read(signal)), signal, revision)
  return place
}
