// Store.connect(): a store that a server has open.

import { invalidArgument } from '../base/errors.js'
import { clearInterval, emitWarning, queueMicrotask, setInterval } from '../base/platform.js'
import { AppendQueue } from '../log/append/append-queue.js'
import type { OpenStore } from '../log/context.js'
import { Session } from '../log/read/session.js'
import { Link } from '../rpc/client.js'
import { NetworkDialer } from '../rpc/network-dialer.js'
import { RemoteWakeUps, remoteEngine } from '../rpc/remote-engine.js'
import type { Connection } from '../types/index.js'
import type { Connecting } from './connect-options.js'
import { DEFAULT_IN_FLIGHT_BYTES, linkedParts, linkedWriter } from './remote.js'

/** The length of an outage from which on a warning names it, unless calls time out sooner. */
const WARN_MS = 10_000

export async function connectTo(to: Connecting): Promise<OpenStore> {
  const dialer = new NetworkDialer(to)
  const link = new Link(dialer, await dialer.tryEach(to.signal))
  const session = new Session(remoteEngine(link), to.upcast, undefined, new RemoteWakeUps(link))
  const parts = linkedParts(
    session,
    new AppendQueue(Number.NaN, undefined, to.schemas),
    linkedWriter(link),
    {
      link,
      settings: { maxPayloadBytes: 0, durability: 0 },
      maxInFlightBytes: DEFAULT_IN_FLIGHT_BYTES,
      appendSync() {
        throw invalidArgument(
          'appendSync()',
          'would stop the program until the network answers: use await append()',
        )
      },
    },
  )
  const connection = (): Connection =>
    Object.freeze({ state: link.state, url: dialer.url.href, problem: link.problem })
  const notify = to.onConnectionChange ?? warnOfOutages(link, Math.min(WARN_MS, dialer.timeoutMs))
  let { state } = link
  link.watch(() => {
    if (link.state === state) return
    state = link.state
    const changed = connection()
    // What the listener throws is an unhandled rejection, and not the connection's failure.
    queueMicrotask(() => notify(changed))
  })
  return { ...parts, connection }
}

/** Returns a listener that warns once of each long outage during which something waits. */
function warnOfOutages(link: Link, afterMs: number): (connection: Connection) => void {
  let timer: NodeJS.Timeout | undefined
  const warn = (): void => {
    if (!link.isNeeded) return
    clearInterval(timer)
    emitWarning(
      `Subscriptions, read models and consumers of a connected store receive nothing, and go on when that has passed. ${link.problem}`,
      { type: 'TetralogWarning', code: 'TETRALOG_CONNECTION' },
    )
  }
  return ({ state }) => {
    if (state === 'reconnecting' || state === 'degraded')
      timer ??= setInterval(warn, afterMs).unref()
    else {
      clearInterval(timer)
      timer = undefined
    }
  }
}
