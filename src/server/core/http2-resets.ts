// Supports clients that cancel many calls. By default node:http2 allows a burst of 1,000 stream resets and then 33 a second,
// and beyond that fails the whole connection. The server needs no such protection, because a cancelled call counts against its
// limits until its work is done.
import type { ServerHttp2Stream } from 'node:http2'
import process from 'node:process'
import { now } from '../../base/platform.js'

/** Node.js 20 ignores these options. */
export const RESET_OPTIONS = { streamResetBurst: 1_000_000, streamResetRate: 1_000_000 }
const HAS_RESET_OPTIONS = Number.parseInt(process.versions.node, 10) > 20

/** Half of what Node.js 20 allows, because resets of streams that have just ended count too and cannot be seen. */
const BURST = 500
const RATE_PER_MS = 16 / 1000

/**
 * On Node.js 20, returns a listener that counts the stream resets of one connection, and calls `retire` before the limit is
 * reached. Retiring sends a GOAWAY, so the calls in progress continue, and the client opens a new connection for later ones.
 */
export function resetWatcher(
  retire: () => void,
): ((stream: ServerHttp2Stream) => void) | undefined {
  if (HAS_RESET_OPTIONS) return undefined
  let left = BURST
  let countedAt = now()
  const count = (): void => {
    const time = now()
    left = Math.min(BURST, left + (time - countedAt) * RATE_PER_MS) - 1
    countedAt = time
    if (left < 0) retire()
  }
  return (stream) => {
    // 'aborted' comes at once, even in a burst, but only for a stream whose response has not ended.
    stream.on('aborted', count).on('close', () => {
      if (!stream.aborted && stream.rstCode) count()
    })
  }
}
