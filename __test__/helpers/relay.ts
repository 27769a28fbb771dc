// A TCP proxy on loopback that does to connections what networks do: it delays, throttles, drops and partitions them, and
// delivers late bytes. Its port stays the same while the servers behind it come and go.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

/** `up` is from the client to the server. */
export type Direction = 'up' | 'down'
const BOTH: readonly Direction[] = ['up', 'down']

/** What the network does to the bytes of one direction. A change applies to open connections too. */
export interface Conditions {
  delayMs: number
  /** For each connection. */
  bytesPerSecond: number
  /** The bytes that it takes from the sender before they are delivered. With many, a slow upload looks finished to its sender. */
  bufferBytes: number
  /** Whether nothing is delivered, not even the end of a connection. Neither side is notified. */
  isPartitioned: boolean
}

/** A throttled direction delivers its bytes in slices of this duration. */
const SLICE_MS = 20

/** One direction of one connection. */
class Lane {
  /** Bytes that were taken out of the stream by `Passage.hold()`. */
  held: Buffer[] | undefined
  readonly #from: Socket
  readonly #conditions: Conditions
  /** Receives null for the end of the stream. */
  readonly #deliver: (bytes: Buffer | null) => void
  readonly #queue: { bytes: Buffer | null; readonly dueAt: number }[] = []
  #queuedBytes = 0
  #busyUntil = 0
  #timer: NodeJS.Timeout | undefined

  constructor(from: Socket, conditions: Conditions, deliver: (bytes: Buffer | null) => void) {
    this.#from = from
    this.#conditions = conditions
    this.#deliver = deliver
  }

  push(bytes: Buffer | null): void {
    this.#queue.push({ bytes, dueAt: performance.now() + this.#conditions.delayMs })
    this.#queuedBytes += bytes?.length ?? 0
    this.pump()
  }

  pump(): void {
    clearTimeout(this.#timer)
    const { isPartitioned, bytesPerSecond, bufferBytes } = this.#conditions
    for (let next = this.#queue[0]; next !== undefined && !isPartitioned; next = this.#queue[0]) {
      const now = performance.now()
      const waitMs = Math.max(next.dueAt, this.#busyUntil) - now
      if (waitMs > 0) {
        this.#timer = setTimeout(() => this.pump(), waitMs).unref()
        break
      }
      const slice = next.bytes?.subarray(0, Math.ceil((bytesPerSecond * SLICE_MS) / 1000)) ?? null
      const length = slice?.length ?? 0
      next.bytes = next.bytes?.subarray(length) ?? null
      if (!next.bytes?.length) this.#queue.shift()
      this.#queuedBytes -= length
      this.#busyUntil = Math.max(this.#busyUntil, now - SLICE_MS) + (1000 * length) / bytesPerSecond
      this.#deliver(slice)
    }
    if (this.#queuedBytes > bufferBytes) this.#from.pause()
    else this.#from.resume()
  }
}

/** One connection through the relay. */
export class Passage {
  /** Bytes that pass in each direction before the connection is dropped. */
  readonly left = { up: Number.POSITIVE_INFINITY, down: Number.POSITIVE_INFINITY }
  /** Called with bytes as they arrive at the relay. */
  onBytes: ((direction: Direction, bytes: Buffer) => void) | undefined
  readonly #to: Record<Direction, Socket>
  readonly #lanes: Record<Direction, Lane>
  #isAbandoned = false

  constructor(client: Socket, server: Socket, relay: Relay) {
    this.#to = { up: server, down: client }
    this.#lanes = {
      up: this.#laneOf('up', client, relay),
      down: this.#laneOf('down', server, relay),
    }
  }

  #laneOf(direction: Direction, from: Socket, relay: Relay): Lane {
    const to = this.#to[direction]
    const lane = new Lane(from, relay.conditions[direction], (bytes) => {
      if (bytes === null) return to.destroySoon()
      if (!to.writable) return
      const left = this.left[direction]
      this.left[direction] -= bytes.length
      to.write(bytes.subarray(0, left))
      if (bytes.length <= left) return
      relay.cuts[direction]++
      to.destroySoon()
      from.destroy()
    })
    from.setNoDelay().on('error', () => {})
    from.on('close', () => this.#isAbandoned || lane.push(null))
    from.on('data', (bytes: Buffer) => {
      this.onBytes?.(direction, bytes)
      if (lane.held === undefined) lane.push(bytes)
      else lane.held.push(bytes)
    })
    return lane
  }

  get isOpen(): boolean {
    return !this.#to.up.destroyed && !this.#to.down.destroyed
  }

  /** Keeps back the bytes of a direction from now on, and returns them. */
  hold(direction: Direction): Buffer[] {
    const lane = this.#lanes[direction]
    lane.held ??= []
    return lane.held
  }

  /** Ends `hold()`: passes on what was kept back, and all that follows. */
  release(direction: Direction): void {
    const lane = this.#lanes[direction]
    const held = lane.held ?? []
    lane.held = undefined
    this.onBytes = undefined
    for (const bytes of held) lane.push(bytes)
  }

  /** Passes nothing more in either direction, as a firewall that has forgotten the connection. */
  silence(): void {
    this.#isAbandoned = true
    for (const direction of BOTH) this.hold(direction)
  }

  /** Ends the client's side. The server is not notified. */
  abandon(): void {
    this.#isAbandoned = true
    this.#to.down.destroy()
  }

  /** Delivers to the server what was kept back, and leaves its side open. */
  deliverLate(): void {
    if (this.#to.up.writable) this.#to.up.write(Buffer.concat(this.hold('up').splice(0)))
  }

  /** Delivers to the server what was kept back, and ends its side. Resolves when the server has ended it too. */
  async deliver(): Promise<void> {
    const server = this.#to.up
    if (server.destroyed) return
    const closed = new Promise((resolve) => server.on('close', resolve))
    this.deliverLate()
    server.end()
    await closed
  }

  /** Drops the connection, with the bytes that are in flight. */
  cut(): void {
    this.#to.up.destroy()
    this.#to.down.destroy()
  }

  /** Applies changed conditions. */
  pump(): void {
    for (const direction of BOTH) this.#lanes[direction].pump()
  }
}

const cleanLine = (): Conditions => ({
  delayMs: 0,
  bytesPerSecond: Number.POSITIVE_INFINITY,
  bufferBytes: 4 << 20,
  isPartitioned: false,
})

export class Relay {
  /** The port of the server. While it is undefined, connections are dropped at once. */
  target: number | undefined
  /** All connections so far. */
  readonly passages: Passage[] = []
  /** The number of connections that were dropped because `Passage.left` was used up. */
  readonly cuts: Record<Direction, number> = { up: 0, down: 0 }
  readonly conditions: Readonly<Record<Direction, Conditions>> = {
    up: cleanLine(),
    down: cleanLine(),
  }
  /** Called with each new connection. */
  onPassage: ((passage: Passage) => void) | undefined
  readonly #listener = createServer()

  static async to(target?: number, onPassage?: (passage: Passage) => void): Promise<Relay> {
    const relay = new Relay()
    relay.target = target
    relay.onPassage = onPassage
    relay.#listener.on('connection', (client) => {
      if (relay.target === undefined) return void client.destroy()
      const passage = new Passage(client, connect(relay.target, '127.0.0.1'), relay)
      relay.passages.push(passage)
      relay.onPassage?.(passage)
    })
    await once(relay.#listener.listen(0, '127.0.0.1'), 'listening')
    return relay
  }

  get port(): number {
    return (this.#listener.address() as AddressInfo).port
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`
  }

  /** Changes the conditions of one direction, or of both. */
  set(conditions: Partial<Conditions>, direction?: Direction): this {
    for (const one of direction === undefined ? BOTH : [direction])
      Object.assign(this.conditions[one], conditions)
    for (const passage of this.passages) passage.pump()
    return this
  }

  /** Delivers nothing in one direction, or in both, until `heal()`. */
  partition(direction?: Direction): void {
    this.set({ isPartitioned: true }, direction)
  }

  /** Ends a partition. What was sent meanwhile is delivered late, also if its sender has given up. */
  heal(): void {
    this.set({ isPartitioned: false })
  }

  /** Drops all connections, with the bytes that are in flight. */
  reset(): void {
    for (const passage of this.passages) passage.cut()
  }

  close(): void {
    this.#listener.close()
    this.reset()
  }
}
