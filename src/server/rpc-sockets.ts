// Supervises the sockets of RPC clients: acknowledges their uploads, keeps them within the memory budget, and closes dead ones.
import type { Socket } from 'node:net'
import type { WebSocket } from 'ws'
import { clearInterval, setInterval } from '../core/loop/platform.js'
import type { Channel } from '../remote/rpc/channel.js'
import type { RpcConnection } from '../remote/rpc/connection.js'
import { type MemoryBudget, Reservation, SMALL_CALL_BYTES } from '../remote/rpc/memory-budget.js'
import { encode, KIND } from '../remote/rpc/messages.js'
import type { Share } from '../remote/rpc/share.js'

const TICK_MS = 200
/** Pings keep proxies from ending an idle connection. */
const PING_TICKS = 20_000 / TICK_MS
/** Pings in a row without progress after which a client counts as gone. */
const MAX_SILENT = 2
/** The fewest bytes that a client must send between two pings while its large upload holds memory. */
const UPLOAD_BYTES = 16 << 10

interface RpcSocket {
  readonly client: WebSocket
  readonly socket: Socket
  readonly channel: Channel
  readonly connection: RpcConnection
  readonly reservation: Reservation
  /** The socket's `bytesRead` when the last frame was complete. Later bytes are in the buffers of the WebSocket. */
  framedBytes: number
  atTick: { readonly received: number; readonly sent: number }
  receivedAtPing: number
  ticks: number
  silentPings: number
}

export class ServedSockets {
  readonly #memory: MemoryBudget
  readonly #all = new Set<RpcSocket>()
  /** The sockets that are in the middle of a large message, oldest first. */
  readonly #uploading = new Set<RpcSocket>()
  #ticker: NodeJS.Timeout | undefined

  constructor(memory: MemoryBudget) {
    this.#memory = memory
  }

  add(
    client: WebSocket,
    socket: Socket,
    channel: Channel,
    connection: RpcConnection,
    share: Share,
  ): void {
    const { bytesRead } = socket
    const served: RpcSocket = {
      ...{ client, socket, channel, connection, reservation: new Reservation(this.#memory, share) },
      ...{ framedBytes: bytesRead, receivedAtPing: bytesRead, ticks: 0, silentPings: 0 },
      atTick: { received: bytesRead, sent: 0 },
    }
    this.#all.add(served)
    this.#ticker ??= setInterval(() => this.#tick(), TICK_MS).unref()
    client.on('message', () => {
      served.framedBytes = socket.bytesRead
    })
    socket.on('data', () => this.#account(served))
    void connection.done.then(() => this.#remove(served))
  }

  #remove(served: RpcSocket): void {
    this.#all.delete(served)
    this.#uploading.delete(served)
    served.reservation.release()
    if (this.#all.size > 0) return
    clearInterval(this.#ticker)
    this.#ticker = undefined
  }

  /**
   * Updates a client's memory use, and stops reading from it if the budget is exceeded. The oldest upload continues, because a
   * partial message frees no memory until it is complete. Even that one pauses if complete calls alone exceed the budget.
   */
  #account(served: RpcSocket): void {
    const { socket, channel, connection, reservation } = served
    if (!this.#all.has(served)) return
    const partial = channel.isOpen
      ? socket.bytesRead - served.framedBytes + channel.partialBytes
      : 0
    if (partial > SMALL_CALL_BYTES) this.#uploading.add(served)
    else if (this.#uploading.size > 0) this.#uploading.delete(served)
    const held = partial + connection.callBytes
    reservation.setTo(held)
    channel.pause('memory', !reservation.fits(held) && !this.#hasPriority(served))
  }

  #hasPriority(served: RpcSocket): boolean {
    if (this.#uploading.values().next().value !== served) return false
    let callBytes = 0
    for (const { connection } of this.#all) callBytes += connection.callBytes
    return callBytes <= this.#memory.limit
  }

  #tick(): void {
    for (const served of this.#all) {
      const { socket, channel, atTick } = served
      this.#account(served)
      const [received, sent] = [socket.bytesRead, channel.sentBytes]
      // Send a pong during an upload or a pause, because the client cannot otherwise tell either from a dead connection.
      const isDue = (received !== atTick.received || channel.isPaused) && sent === atTick.sent
      if (isDue && channel.unsentBytes === 0) this.#pong(served)
      if (received !== atTick.received || channel.sentBytes !== atTick.sent)
        served.atTick = { received, sent: channel.sentBytes }
      // A client that the server has paused is not silent, unless the pause is because it does not read its responses.
      if (channel.isPaused && channel.unsentBytes < SMALL_CALL_BYTES) served.silentPings = 0
      if (++served.ticks % PING_TICKS === 0) this.#ping(served)
    }
  }

  #pong({ channel, connection }: RpcSocket): void {
    if (connection.isEstablished) channel.send(encode(KIND.pong, 0, null))
  }

  #ping(served: RpcSocket): void {
    const { client, socket, channel } = served
    const leastBytes = this.#uploading.has(served) ? UPLOAD_BYTES : 1
    const hasProgressed = socket.bytesRead - served.receivedAtPing >= leastBytes
    served.receivedAtPing = socket.bytesRead
    served.silentPings = hasProgressed ? 0 : served.silentPings + 1
    if (served.silentPings > MAX_SILENT) {
      channel.destroy()
      return
    }
    client.ping()
    // The status goes with it, so that the appends of an idle client name a recent position.
    this.#pong(served)
  }
}
