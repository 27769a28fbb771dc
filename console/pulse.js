// @ts-check
// Polls the store's statistics. They feed the plots, and show whether the server is reachable.
import { getJson, Problem } from './api.js'
import { session } from './session.js'

/** @import { Stats } from './api.js' */
/** @typedef {{ time: number, head: number, bytes: number }} Sample */

const POLL_MS = 2000
const TIMEOUT_MS = 15_000
const KEPT_MS = 10 * 60_000

export const pulse = {
  /** @type {Stats | undefined} */
  stats: undefined,
  /** @type {Sample[]} */
  samples: [],
  /** @type {unknown} The error of the last poll, if it failed. */
  error: undefined,
}

const beats = new EventTarget()

/**
 * Calls a function after each poll, whether or not it succeeded.
 * @param {() => void} listener
 * @param {AbortSignal} [signal]
 */
export function onBeat(listener, signal) {
  beats.addEventListener('beat', listener, signal && { signal })
}

/**
 * Calls `read` after each successful poll, unless it is still running. If it fails, the page stays as it is.
 * @param {() => Promise<unknown>} read
 * @param {AbortSignal} signal
 */
export function keepFresh(read, signal) {
  let isReading = false
  onBeat(async () => {
    if (isReading || pulse.error !== undefined) return
    isReading = true
    await read().catch(() => {})
    isReading = false
  }, signal)
}

/** @param {AbortSignal} signal */
export async function readStats(signal) {
  /** @type {Stats} */
  const stats = await getJson('stats', signal)
  const time = Date.now()
  // Samples of another store, or of a log that was longer, say nothing about this one.
  const isSame = pulse.stats?.id === stats.id && pulse.stats.head <= stats.head
  pulse.samples = isSame ? pulse.samples.filter((sample) => sample.time > time - KEPT_MS) : []
  // A rate over a few milliseconds would be a spike.
  if (time - (pulse.samples.at(-1)?.time ?? 0) >= POLL_MS / 2) {
    pulse.samples.push({ time, head: stats.head, bytes: stats.bytes })
  }
  pulse.stats = stats
  return stats
}

/**
 * Polls once. A limited token may not read statistics, so only its validity is checked. An unknown session may be
 * limited too.
 * @param {AbortSignal} signal
 */
async function poll(signal) {
  if (session.right === undefined) await getJson('session', signal)
  else if (!session.isLimited) await readStats(signal)
  else if (!(await getJson('session', signal)).isLimited)
    throw new Problem(401, 'The token is no longer valid.')
}

/** @param {() => boolean} isWanted */
export async function beat(isWanted) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
    if (document.hidden || !isWanted()) continue
    pulse.error = await poll(AbortSignal.timeout(TIMEOUT_MS)).then(
      () => undefined,
      (error) => error,
    )
    beats.dispatchEvent(new Event('beat'))
  }
}
