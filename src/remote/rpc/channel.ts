// A channel carries messages in both directions over a socket, a WebSocket or a port between threads. Messages sent in
// the same tick are written together.
import type { Socket } from 'node:net'
import type { MessagePort } from 'node:worker_threads'
import { nextTick } from '../../core/loop/platform.js'
import { RECORD_HEADER_BYTES, type Records } from './authentication.js'
import { decode, type Message, Splitter } from './messages.js'
import { giveBack } from './spare-buffers.js'

/** The size limit of a message between local processes. It fits the largest saved state. */
export const LOCAL_MAX_BYTES = 520 << 20
/** The size limit of a message over the network. It fits the largest append. */
export const NETWORK_MAX_BYTES = 72 << 20
/** Messages of at least this size are written separately, to avoid copying them. */
const ALONE_BYTES = 64 << 10

/** A byte stream. It does not keep the process alive. */
export interface Transport {
  /** Writes bytes, and calls `done` when they have left this process. */
  write(bytes: Buffer, done: () => void): void
  listen(onBytes: (bytes: Buffer) => void, onEnd: () => void): void
  /** Returns the total bytes received. A transport needs this if `listen` delivers only complete frames. */
  bytesRead?(): number
  /** Pauses or resumes reading. */
  pause(isPaused: boolean): void
  /** Closes the stream after flushing what was written. */
  end(): void
  destroy(): void
}

export interface Receiver {
  receive(message: Message): void
  /** Called once, when the channel has ended. */
  ended(): void
  /** Called after each write has left this process. */
  sent?(): void
  /** May return a message to send ahead of the current tick's messages. */
  first?(): Buffer | undefined
}

export class Channel {
  /** The total size of the messages passed to `send()`. */
  sentBytes = 0
  receiver: Receiver | undefined
  readonly #transport: Transport
  readonly #splitter: Splitter
  #maxBytes: number
  /** Set once the channel is authenticated. `inner` splits a record into its messages. */
  #keyed: { readonly records: Records; readonly inner: Splitter } | undefined
  #waiting: Buffer[] = []
  #unsent = 0
  #received = 0
  readonly #pausedFor = { calls: false, memory: false }
  #isOpen = true

  constructor(transport: Transport, maxBytes: number) {
    this.#transport = transport
    this.#maxBytes = maxBytes
    this.#splitter = new Splitter(maxBytes)
    transport.listen(
      (bytes) => this.#take(bytes),
      () => this.destroy(),
    )
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  get maxBytes(): number {
    return this.#maxBytes
  }

  set maxBytes(limit: number) {
    this.#maxBytes = limit
    this.#splitter.limit = limit + (this.#keyed === undefined ? 0 : RECORD_HEADER_BYTES)
  }

  get isAuthenticated(): boolean {
    return this.#keyed !== undefined
  }

  /** Adds a MAC to all further messages, and closes the channel if one arrives without a valid MAC. */
  authenticate(records: Records): void {
    this.#flush()
    this.#keyed = { records, inner: new Splitter(LOCAL_MAX_BYTES) }
    this.maxBytes = this.#maxBytes
  }

  /** The bytes that are queued and have not yet left this process. */
  get unsentBytes(): number {
    return this.#unsent
  }

  get receivedBytes(): number {
    return this.#transport.bytesRead?.() ?? this.#received
  }

  /** The bytes received so far of an incomplete message. */
  get partialBytes(): number {
    return this.#splitter.partialBytes
  }

  #take(bytes: Buffer): void {
    this.#received += bytes.length
    try {
      this.#splitter.add(bytes, (one) => {
        if (this.#keyed === undefined) this.#deliver(one)
        else this.#keyed.inner.add(this.#keyed.records.decode(one), this.#deliver)
      })
    } catch {
      // Framing is lost, so the channel cannot continue.
      this.destroy()
    }
  }

  readonly #deliver = (message: Buffer): void => {
    if (this.#isOpen) this.receiver?.receive(decode(message))
  }

  send(message: Buffer): void {
    if (!this.#isOpen) return
    this.#unsent += message.length
    this.sentBytes += message.length
    if (this.#waiting.push(message) === 1) nextTick(this.#flush)
  }

  readonly #flush = (): void => {
    if (this.#waiting.length === 0) return
    const messages = this.#waiting
    this.#waiting = []
    const first = this.receiver?.first?.()
    this.#unsent += first?.length ?? 0
    let small = first === undefined ? [] : [first]
    for (const message of messages) {
      if (message.length < ALONE_BYTES) small.push(message)
      else {
        this.#write(small)
        this.#write([message])
        small = []
      }
    }
    this.#write(small)
  }

  #write(messages: readonly Buffer[]): void {
    const [first] = messages
    if (first === undefined || !this.#isOpen) return
    const record = this.#keyed?.records.encode(messages)
    const bytes = record ?? (messages.length > 1 ? Buffer.concat(messages) : first)
    const length = bytes.length - (record === undefined ? 0 : RECORD_HEADER_BYTES)
    this.#transport.write(bytes, () => {
      giveBack(first)
      this.#unsent -= length
      this.receiver?.sent?.()
    })
  }

  get isPaused(): boolean {
    return this.#pausedFor.calls || this.#pausedFor.memory
  }

  /**
   * Sets or clears one reason to stop reading: this connection's backlog (`calls`), or the server's `memory` budget.
   */
  pause(reason: 'calls' | 'memory', isDue: boolean): void {
    if (this.#pausedFor[reason] === isDue) return
    this.#pausedFor[reason] = isDue
    this.#transport.pause(this.isPaused)
  }

  /** Closes the channel after flushing the queued messages. */
  end(): void {
    this.#flush()
    this.#transport.end()
  }

  destroy(): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.#waiting = []
    this.#transport.destroy()
    this.receiver?.ended()
  }
}

export function overSocket(socket: Socket): Transport {
  return {
    write: (bytes, done) => void socket.write(bytes, done),
    listen(onBytes, onEnd) {
      socket.on('data', onBytes).on('error', onEnd).on('close', onEnd).unref()
    },
    pause: (isPaused) => void (isPaused ? socket.pause() : socket.resume()),
    end: () => socket.destroySoon(),
    destroy: () => void socket.destroy(),
  }
}

export function overPort(port: MessagePort): Transport {
  return {
    write(bytes, done) {
      // Copy the bytes, because posting a view would send its whole buffer.
      const own = new Uint8Array(bytes)
      port.postMessage(own, [own.buffer])
      done()
    },
    listen(onBytes, onEnd) {
      port
        .on('message', (bytes: Uint8Array) => onBytes(Buffer.from(bytes.buffer)))
        .on('close', onEnd)
        .unref()
    },
    pause() {},
    end: () => port.close(),
    destroy: () => port.close(),
  }
}
