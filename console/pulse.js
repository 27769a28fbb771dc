// @ts-check
// The store's figures, asked for again and again. They feed the plots, and show whether the server is there.
import { getJson, Problem } from './api.js'
import { session } from './session.js'

/** @import { Stats } from './api.js' */
/** @typedef {{ time: number, head: number, bytes: number }} Sample */

const EVERY_MS = 2000
const TIMEOUT_MS = 15_000
const KEPT_MS = 10 * 60_000

export const pulse = {
  /** @type {Stats | undefined} */
  stats: undefined,
  /** @type {Sample[]} */
  samples: [],
  /** @type {unknown} Why the last question failed. */
  error: undefined,
}

const beats = new EventTarget()

/**
 * Calls a function after each question, answered or not.
 * @param {() => void} listener
 * @param {AbortSignal} [signal]
 */
export function onBeat(listener, signal) {
  beats.addEventListener('beat', listener, signal && { signal })
}

/**
 * Repeats a reading while the server answers, one at a time. A failure leaves what is shown, until the next beat.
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
  if (time - (pulse.samples.at(-1)?.time ?? 0) >= EVERY_MS / 2) {
    pulse.samples.push({ time, head: stats.head, bytes: stats.bytes })
  }
  pulse.stats = stats
  return stats
}

/**
 * A limited token gets no figures, so it asks whether it is still valid. A session that is not known yet may have one.
 * @param {AbortSignal} signal
 */
async function ask(signal) {
  if (session.right === undefined) await getJson('session', signal)
  else if (!session.isLimited) await readStats(signal)
  else if (!(await getJson('session', signal)).isLimited)
    throw new Problem(401, 'The token is no longer valid.')
}

/** @param {() => boolean} isWanted */
export async function beat(isWanted) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, EVERY_MS))
    if (document.hidden || !isWanted()) continue
    pulse.error = await ask(AbortSignal.timeout(TIMEOUT_MS)).then(
      () => undefined,
      (error) => error,
    )
    beats.dispatchEvent(new Event('beat'))
  }
}
