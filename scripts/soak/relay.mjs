// A TCP proxy that simulates an unreliable network between some clients and the server, whatever their protocol.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { between, count, loadEnded, pause, randomOf, testEnded } from './run.mjs'

const FAULT_EVERY_MS = 200
/** Longer than a server waits for any silent client. */
const VANISHED_MS = 100_000

/** Forwards bytes. The function that it returns makes it forward half of the next chunk, and then nothing more. */
function pass(from, to) {
  let onHalf
  let isMute = false
  from.on('data', (bytes) => {
    if (isMute) return
    isMute = onHalf !== undefined
    if (isMute) to.write(bytes.subarray(0, bytes.length >> 1), onHalf)
    else if (!to.write(bytes)) from.pause()
  })
  to.on('drain', () => from.resume())
  return (then) => {
    onHalf = then
  }
}

class RelayedConnection {
  #isVanished = false

  constructor(client, server, onEnd) {
    Object.assign(this, { client, server })
    this.halveRequest = pass(client, server)
    this.halveAnswer = pass(server, client)
    for (const socket of [client, server]) {
      socket.on('error', () => {})
      socket.on('close', () => {
        onEnd()
        if (!this.#isVanished) this.cut()
      })
    }
  }

  cut() {
    this.client.destroy()
    this.server.destroy()
  }

  async cutLater(what) {
    count(what)
    await pause(between(0, 3000))
    this.cut()
  }

  async stall() {
    count('connections that stalled')
    this.server.pause()
    await pause(between(1000, 15_000))
    this.server.resume()
  }

  /** Drops the client without notifying the server, as when a machine loses power. The client reconnects. */
  async vanish() {
    count('connections that vanished')
    this.#isVanished = true
    this.server.pause()
    this.client.destroy()
    await pause(VANISHED_MS)
    this.cut()
  }
}

const NETWORK_FAULTS = [
  (connection) => connection.stall(),
  (connection) => connection.vanish(),
  (connection) => connection.cutLater('connections that were cut'),
  (connection) =>
    connection.halveRequest(() => connection.cutLater('connections with half a request')),
  (connection) =>
    connection.halveAnswer(() => connection.cutLater('connections with half an answer')),
]

/** Starts the relay, and gives its address. */
export async function startRelay(url) {
  const connections = new Set()
  const listener = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: url.hostname, port: url.port, noDelay: true })
    const connection = new RelayedConnection(client, server, () => connections.delete(connection))
    connections.add(connection)
  })
  await once(listener.listen(0, url.hostname), 'listening')
  testEnded.addEventListener('abort', () => {
    listener.close()
    for (const connection of connections) connection.cut()
  })
  return {
    url: new URL(`http://${url.hostname}:${listener.address().port}`),
    async injectFaults() {
      for (; !loadEnded.aborted; await pause(FAULT_EVERY_MS)) {
        if (connections.size > 0) randomOf(NETWORK_FAULTS)(randomOf([...connections]))
      }
    },
  }
}
