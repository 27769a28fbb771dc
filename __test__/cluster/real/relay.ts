// A piece of network on loopback that can be cut. Its port stays while the server behind it comes and goes.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

export class Relay {
  /** The port of the server; undefined while there is none. */
  target: number | undefined
  readonly #listener = createServer((client) => this.#pass(client))
  readonly #sockets = new Set<Socket>()
  #isCut = false

  static async to(target?: number): Promise<Relay> {
    const relay = new Relay()
    relay.target = target
    await once(relay.#listener.listen(0, '127.0.0.1'), 'listening')
    return relay
  }

  get port(): number {
    return (this.#listener.address() as AddressInfo).port
  }

  #pass(client: Socket): void {
    if (this.target === undefined) {
      client.destroy()
      return
    }
    const server = connect(this.target, '127.0.0.1')
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(from)
      from.setNoDelay().on('error', () => {})
      from.on('data', (bytes) => to.writable && to.write(bytes))
      from.on('close', () => this.#sockets.delete(from) && to.destroySoon())
      if (this.#isCut) from.pause()
    }
  }

  /** Lets no byte pass, and tells nobody. */
  cut(): void {
    this.#isCut = true
    for (const socket of this.#sockets) socket.pause()
  }

  /** Delivers what was sent meanwhile, also what its sender has given up. */
  mend(): void {
    this.#isCut = false
    for (const socket of this.#sockets) socket.resume()
  }

  /** Ends the connections, with the bytes that are under way. */
  reset(): void {
    for (const socket of this.#sockets) socket.destroy()
  }

  close(): void {
    this.#listener.close()
    this.reset()
  }
}
