// A bad network between some clients and the server. It knows no protocol, so it treats all of them alike.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { anyOf, between, calm, count, over, pause } from './run.mjs'

const TROUBLE_EVERY_MS = 200
/** Longer than a server waits for any silent client. */
const VANISHED_MS = 100_000

/** Passes bytes on. After `halve(then)` it passes half of the next ones, and no more. */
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

class Line {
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

  /** The server is told nothing, as when a machine loses its power. The client starts anew. */
  async vanish() {
    count('connections that vanished')
    this.#isVanished = true
    this.server.pause()
    this.client.destroy()
    await pause(VANISHED_MS)
    this.cut()
  }
}

const TROUBLES = [
  (line) => line.stall(),
  (line) => line.vanish(),
  (line) => line.cutLater('connections that were cut'),
  (line) => line.halveRequest(() => line.cutLater('connections with half a request')),
  (line) => line.halveAnswer(() => line.cutLater('connections with half an answer')),
]

/** Starts the relay, and gives its address. */
export async function startRelay(url) {
  const lines = new Set()
  const listener = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: url.hostname, port: url.port, noDelay: true })
    const line = new Line(client, server, () => lines.delete(line))
    lines.add(line)
  })
  await once(listener.listen(0, url.hostname), 'listening')
  over.addEventListener('abort', () => {
    listener.close()
    for (const line of lines) line.cut()
  })
  return {
    url: new URL(`http://${url.hostname}:${listener.address().port}`),
    async makeTrouble() {
      for (; !calm.aborted; await pause(TROUBLE_EVERY_MS)) {
        if (lines.size > 0) anyOf(TROUBLES)(anyOf([...lines]))
      }
    },
  }
}
