// A proxy on loopback whose address stays while servers come and go, and which does to connections what networks do.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'

export type Direction = 'up' | 'down'

/** One connection through the proxy. */
export class Passage {
  /** Bytes that pass in each direction before it is cut. */
  readonly left = { up: Number.POSITIVE_INFINITY, down: Number.POSITIVE_INFINITY }
  /** Hears of bytes before they pass. */
  onBytes: ((direction: Direction, bytes: Buffer) => void) | undefined
  readonly #to: Record<Direction, Socket>
  readonly #held: Partial<Record<Direction, Buffer[]>> = {}
  #isAbandoned = false

  constructor(client: Socket, server: Socket, onCut: (direction: Direction) => void) {
    this.#to = { up: server, down: client }
    for (const [direction, from, to] of [
      ['up', client, server],
      ['down', server, client],
    ] as const) {
      from.setNoDelay().on('error', () => {})
      from.on('close', () => this.#isAbandoned || to.destroySoon())
      from.on('data', (bytes: Buffer) => {
        this.onBytes?.(direction, bytes)
        const held = this.#held[direction]
        const left = this.left[direction]
        if (held !== undefined) return void held.push(bytes)
        if (!to.writable) return
        this.left[direction] -= bytes.length
        to.write(bytes.subarray(0, left))
        if (bytes.length <= left) return
        onCut(direction)
        to.destroySoon()
        from.destroy()
      })
    }
  }

  /** Keeps the bytes of a direction back from now on. Gives them. */
  hold(direction: Direction): Buffer[] {
    this.#held[direction] ??= []
    return this.#held[direction]
  }

  /** Ends the client's side. The server learns nothing of it. */
  abandon(): void {
    this.#isAbandoned = true
    this.#to.down.destroy()
  }

  /** Hands the server what was kept back, and ends its side. Resolves when the server has ended it too. */
  async deliver(): Promise<void> {
    const server = this.#to.up
    if (server.destroyed) return
    const closed = new Promise((resolve) => server.on('close', resolve))
    server.end(Buffer.concat(this.hold('up').splice(0)))
    await closed
  }

  cut(): void {
    this.#to.up.destroy()
    this.#to.down.destroy()
  }
}

export interface Relay {
  readonly url: string
  /** The port of the server; undefined while there is none. */
  port: number | undefined
  /** All connections so far. */
  readonly passages: Passage[]
  /** Connections that were cut because their bytes were used up. */
  readonly cuts: Record<Direction, number>
}

export async function proxyTo(
  port: number | undefined,
  onPassage: (passage: Passage) => void = () => {},
): Promise<Relay> {
  const listener = createServer((client) => {
    if (relay.port === undefined) return void client.destroy()
    const passage = new Passage(client, connect(relay.port, '127.0.0.1'), (to) => relay.cuts[to]++)
    relay.passages.push(passage)
    onPassage(passage)
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`
  const relay: Relay = { url, port, passages: [], cuts: { up: 0, down: 0 } }
  onTestFinished(() => {
    listener.close()
    for (const passage of relay.passages) passage.cut()
  })
  return relay
}
