// A channel carries messages both ways, over a socket, a WebSocket or a port between threads. Those of one tick go together.
import type { Socket } from 'node:net'
import type { MessagePort } from 'node:worker_threads'
import { nextTick } from '../base/platform.js'
import { RECORD_HEADER_BYTES, type Records } from './authentication.js'
import { decode, type Message, Splitter } from './messages.js'
import { giveBack } from './spare-buffers.js'

/** The most bytes of a message between processes of a directory, which is that of the largest saved state. */
export const LOCAL_MAX_BYTES = 520 << 20
/** The same over the network, which is that of the largest append. */
export const NETWORK_MAX_BYTES = 72 << 20
/** Messages from this size on are not copied together with others. */
const ALONE_BYTES = 64 << 10

/** A stream of bytes. It keeps no process alive. */
export interface Transport {
  /** Calls back when the bytes have left this process. */
  write(bytes: Buffer, done: () => void): void
  listen(onBytes: (bytes: Buffer) => void, onEnd: () => void): void
  /** Returns the bytes that have arrived, if `listen` gets them only in larger parts. */
  bytesRead?(): number
  /** Stops taking bytes, or goes on. */
  pause(isPaused: boolean): void
  /** Ends it after what was written. */
  end(): void
  destroy(): void
}

export interface Receiver {
  receive(message: Message): void
  /** Called once, when the channel has ended. */
  ended(): void
  /** Called when bytes have left. */
  sent?(): void
  /** Returns a message that goes before those of a tick. */
  first?(): Buffer | undefined
}

export class Channel {
  /** All bytes that were sent. */
  sentBytes = 0
  receiver: Receiver | undefined
  readonly #transport: Transport
  readonly #splitter: Splitter
  #maxBytes: number
  /** Set once messages come and go in records with a MAC. `inner` cuts a record into its messages. */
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

  /** Adds a MAC to all further messages, and ends at the first one that arrives without a right one. */
  authenticate(records: Records): void {
    this.#flush()
    this.#keyed = { records, inner: new Splitter(LOCAL_MAX_BYTES) }
    this.maxBytes = this.#maxBytes
  }

  /** Bytes that were sent, and have not left this process. */
  get unsentBytes(): number {
    return this.#unsent
  }

  get receivedBytes(): number {
    return this.#transport.bytesRead?.() ?? this.#received
  }

  /** The bytes of a message that is not complete yet. */
  get partialBytes(): number {
    return this.#splitter.partialBytes
  }

  #take(bytes: Buffer): void {
    this.#received += bytes.length
    try {
      this.#splitter.add(bytes, (one) => {
        if (this.#keyed === undefined) this.#deliver(one)
        else this.#keyed.inner.add(this.#keyed.records.open(one), this.#deliver)
      })
    } catch {
      // It is unknown where the next message begins.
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
    const record = this.#keyed?.records.seal(messages)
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

  /** Takes no bytes while there is a reason: the connection's own calls and answers, or the memory of all. */
  pause(reason: 'calls' | 'memory', isDue: boolean): void {
    if (this.#pausedFor[reason] === isDue) return
    this.#pausedFor[reason] = isDue
    this.#transport.pause(this.isPaused)
  }

  /** Ends it after the messages so far. */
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
      // A view would take all of its buffer along.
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
