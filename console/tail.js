// @ts-check
// Follows the log with an EventSource, across lost connections and restarts of the server.
import { changed } from './address.js'
import { getEvents, isOutage, Problem } from './api.js'

const RECONNECT_MS = 2000

/**
 * @param {object} tail
 * @param {URLSearchParams} tail.filters
 * @param {string | undefined} tail.after A position; without one, the log is read from its start.
 * @param {(line: string) => void} tail.onEvent
 * @param {(isConnected: boolean) => void} tail.onConnection
 * @param {(error: unknown) => void} tail.onRefusal Called for an error that reconnecting will not fix.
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
      if (source?.readyState === EventSource.CLOSED) diagnose()
    }
  }

  // EventSource reconnects by itself, but gives up on any status other than 200 without reporting it. A plain
  // request finds out the reason.
  async function diagnose() {
    try {
      await getEvents(changed(filters, { after }), 0, signal)
    } catch (error) {
      if (!isOutage(error)) return onRefusal(error)
    }
    setTimeout(connect, RECONNECT_MS)
  }

  connect()
}
