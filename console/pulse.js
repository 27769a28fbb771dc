// @ts-check
// Polls the session and the store's statistics. They feed the plots, and show whether the server is reachable and what has changed.
import { getJson } from './api.js'
import { checkSession, session } from './session.js'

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
  /** Changes whenever the store may have lost or regained events, or parts of them. */
  revision: '',
}

/** How often the log was found to be another one, as after a restore. */
let histories = 0

const beats = new EventTarget()

/**
 * Calls a function after each poll, whether or not it succeeded.
 * @param {() => void} listener
 * @param {AbortSignal} [signal]
 */
export function onBeat(listener, signal) {
  beats.addEventListener('beat', listener, signal && { signal })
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
  if (!isSame) histories++
  pulse.revision = `${histories} ${stats.tombstones}`
  pulse.stats = stats
  return stats
}

/** Polls once. A limited token may not read statistics, and an unknown session may be limited. */
export async function poll() {
  const signal = AbortSignal.timeout(TIMEOUT_MS)
  try {
    await checkSession(signal)
    if (session.right && !session.isLimited && !session.isOutdated) await readStats(signal)
    pulse.error = undefined
  } catch (error) {
    pulse.error = error
  }
  beats.dispatchEvent(new Event('beat'))
}

export async function beat() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
    if (!document.hidden && session.right !== null) await poll()
  }
}
