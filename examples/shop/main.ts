// The program behind `npm run shop`. It starts workers that share one port and one store, and replaces those that die.
import cluster from 'node:cluster'
import { randomInt } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { generateKey } from 'tetralog'
import { runPythonWorker } from './python.js'
import type { ShopSettings } from './service.js'

const SLOTS = [0, 1, 2]
const here = (name: string): string => fileURLToPath(new URL(name, import.meta.url))
const path = process.env.SHOP_STORE ?? here('../../../.tetralog/shop')
const port = Number(process.env.PORT ?? 3000) || randomInt(20_000, 30_000)
const storePort = (slot: number): number => port + 100 + slot
const keys = process.env.SHOP_KEYS ?? readFileSync(keyFile(`${path}.key`), 'utf8')
const secret = keyFile(`${path}.secret`)
const outbox = `${path}-outbox`
const stopping = new AbortController()
let isOpen = false

/** A real shop gets its keys from a key management service. This one makes files at its first start. */
function keyFile(file: string): string {
  if (!existsSync(file)) {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, generateKey(), { mode: 0o600, flush: true })
  }
  return file
}

/** A replacement gets the same slot, and so goes on with the same SQLite file and port. */
function startWorker(slot: number): void {
  const settings: ShopSettings = {
    port,
    storePort: storePort(slot),
    ports: [port],
    storePorts: SLOTS.map(storePort),
    secret,
  }
  const env = {
    SHOP_STORE: path,
    SHOP_KEYS: keys,
    SHOP_OUTBOX: outbox,
    SHOP_ORDERS: `${path}-orders-${slot}.sqlite`,
  }
  const worker = cluster.fork({ ...env, SHOP_WORKER: JSON.stringify(settings) })
  let hasListened = false
  worker.once('listening', ({ address }) => {
    if (!isOpen) {
      console.log(`The shop is open at http://${address}:${port}. Its events are in ${path}.`)
      runPythonWorker(path, outbox, stopping.signal).catch(console.error)
    }
    console.log(`Worker ${worker.process.pid} takes requests.`)
    isOpen = hasListened = true
  })
  worker.once('exit', (code) => {
    if (stopping.signal.aborted) process.exitCode ||= code ?? 0
    else if (hasListened) startWorker(slot)
    else {
      // The next one could not start either.
      process.exitCode = 1
      stop()
    }
  })
}

function stop(): void {
  stopping.abort()
  for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill('SIGTERM')
}

cluster.setupPrimary({ exec: here('worker.js') })
for (const slot of SLOTS) startWorker(slot)
process.once('SIGINT', stop).once('SIGTERM', stop)
process.once(
  'exit',
  (code) => code === 0 && console.log('The shop is closed, and nothing is lost.'),
)
