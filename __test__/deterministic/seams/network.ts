// Replaces src/remote/rpc/web-socket-client.ts. Each message is a step of its receiver, in the order of its connection.
import { fromData, unreachable } from '../../../src/core/errors/error-data.js'
import type { Transport } from '../../../src/remote/rpc/channel.js'
import { type OpenTransport, SILENT } from '../../../src/remote/rpc/dialer.js'
import { spread } from '../random.js'
import { hooks, Lane, latency, note, type Process, schedule, sim } from '../scheduler.js'

interface Listener {
  readonly process: Process
  accept(transport: Transport, ended: AbortSignal): void
}

type Watcher = (sender: Process, bytes: Buffer) => void

/** The servers, by host name. */
export const listeners = new Map<string, Listener>()
/** A workload can watch the messages, to aim a fault at one of them. */
export const network: { beforeSend?: Watcher | undefined } = {}
hooks.beforeRun.push(() => {
  listeners.clear()
  network.beforeSend = undefined
})

/** Returns how long a message takes. TCP delays the messages of an isolated process, and loses none. */
export const delayOf = (...processes: Process[]): number =>
  latency('network') + Math.max(...processes.map((one) => one.isolatedUntil - sim.now), 0)

/** One end of a connection. */
class End {
  readonly process: Process
  readonly incoming = new Lane()
  readonly ended = new AbortController()
  peer: End = this
  readonly #outgoing = new Lane()
  #isOpen = true
  #isCut = false
  #onBytes: ((bytes: Buffer) => void) | undefined
  #onEnd: (() => void) | undefined

  readonly transport: Transport = {
    listen: (onBytes, onEnd) => {
      this.#onBytes = onBytes
      this.#onEnd = onEnd
    },
    write: (bytes, done) => this.#write(Buffer.from(bytes), done),
    pause() {},
    end: () => this.destroy(),
    destroy: () => this.destroy(),
  }

  constructor(process: Process) {
    this.process = process
    process.local(endsOf).add(this)
  }

  #write(bytes: Buffer, done: () => void): void {
    const { peer } = this
    // The bytes are left out of the trace. Batches contain a counter of the real process, and the size of a serialised
    // state depends on how V8 happens to store its arrays.
    note(`send to ${peer.process.name}`)
    network.beforeSend?.(this.process, bytes)
    if (this.#isOpen)
      peer.#arrive('receive', 0, () => peer.#isOpen && !peer.#isCut && peer.#onBytes?.(bytes))
    schedule(this.process, 0.01, 'sent', done, this.#outgoing)
  }

  #arrive(label: string, ms: number, run: () => void): void {
    schedule(this.process, ms + delayOf(this.process, this.peer.process), label, run, this.incoming)
  }

  readonly #close = (): void => {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.process.local(endsOf).delete(this)
    schedule(this.process, 0.01, 'closed', () => {
      this.ended.abort(fromData({ code: 'ERR_CLOSED', message: 'The connection is closed.' }))
      this.#onEnd?.()
    })
  }

  destroy(): void {
    if (this.#isOpen) this.peer.#arrive('end', 0, this.peer.#close)
    this.#close()
  }

  /** Loses the bytes that are under way. Each side notices at a time of its own. */
  cut(): void {
    for (const end of [this, this.peer]) {
      end.#isCut = true
      end.#arrive('reset', spread(0.1, 5000), end.#close)
    }
  }
}

function endsOf(process: Process): Set<End> {
  const ends = new Set<End>()
  process.onKill(() => {
    for (const end of ends) end.destroy()
  })
  return ends
}

export function cutConnections(process: Process): void {
  for (const end of process.local(endsOf)) end.cut()
}

export const transportOpener =
  (): OpenTransport =>
  ({ url }, _token, signal) =>
    new Promise((resolve, reject) => {
      const [client, listener] = [sim.current, listeners.get(url.hostname)]
      let near: End | undefined
      const refuse = (reason: string, ms: number): void =>
        void schedule(client, ms, 'refused', () => reject(fromData(unreachable(url.href, reason))))
      signal.addEventListener('abort', () => {
        near?.destroy()
        refuse(SILENT, 0.01)
      })
      if (!listener?.process.isAlive) return refuse('it refuses the connection', latency('network'))
      const server = listener.process
      schedule(server, delayOf(client, server), 'accept', () => {
        if (signal.aborted || !client.isAlive) return
        if (listeners.get(url.hostname) !== listener)
          return refuse('it refuses the connection', latency('network'))
        const [own, far] = [new End(client), new End(server)]
        ;[near, own.peer, far.peer] = [own, far, own]
        listener.accept(far.transport, far.ended.signal)
        const open = () => signal.aborted || resolve(own.transport)
        schedule(client, delayOf(client, server), 'open', open, own.incoming)
      })
    })
