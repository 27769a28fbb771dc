// @ts-check
// Following the log with an EventSource, across cut connections and restarts of the server.
import { changed } from './address.js'
import { getEvents, isOutage, Problem } from './api.js'

const AGAIN_MS = 2000

/**
 * @param {object} tail
 * @param {URLSearchParams} tail.filters
 * @param {string | undefined} tail.after A position; without one, the log is read from its start.
 * @param {(line: string) => void} tail.onEvent
 * @param {(isConnected: boolean) => void} tail.onConnection
 * @param {(error: unknown) => void} tail.onRefusal The server will not go on.
 * @param {AbortSignal} signal
 */
export function follow({ filters, after, onEvent, onConnection, onRefusal }, signal) {
  /** @type {EventSource | undefined} */
  let source
  signal.addEventListener('abort', () => source?.close())

  function connect() {
    if (signal.aborted) return
    source = new EventSource(`events?${changed(filters, { after })}`)
    source.onopen = () => onConnection(true)
    source.onmessage = ({ data, lastEventId }) => {
      after = lastEventId
      onEvent(data)
    }
    source.addEventListener('problem', ({ data }) => {
      const { status, detail, code } = JSON.parse(data)
      const problem = new Problem(status, detail, code)
      if (!isOutage(problem)) onRefusal(problem)
    })
    source.onerror = () => {
      onConnection(false)
      if (source?.readyState === EventSource.CLOSED) askWhy()
    }
  }

  // A browser connects again by itself after a cut, but gives up at any status but 200, and does not report the status.
  async function askWhy() {
    try {
      await getEvents(changed(filters, { after }), 0, signal)
    } catch (error) {
      if (!isOutage(error)) return onRefusal(error)
    }
    setTimeout(connect, AGAIN_MS)
  }

  connect()
}
