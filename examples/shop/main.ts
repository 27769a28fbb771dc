// The program behind `npm run shop`. It starts workers that share one port and one store, and replaces those that die.
import cluster from 'node:cluster'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { generateKey } from 'tetralog'
import { runPythonWorker } from './python.js'

const WORKERS = 3
const here = (name: string): string => fileURLToPath(new URL(name, import.meta.url))
const path = process.env.SHOP_STORE ?? here('../../../.tetralog/shop')
const keys = process.env.SHOP_KEYS ?? masterKey(`${path}.key`)
const outbox = `${path}-outbox`
const stopping = new AbortController()
let isOpen = false

/** A real shop gets its master key from a key management service. This one makes a file at its first start. */
function masterKey(file: string): string {
  if (!existsSync(file)) {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, generateKey(), { mode: 0o600, flush: true })
  }
  return readFileSync(file, 'utf8')
}

function startWorker(): void {
  const worker = cluster.fork({ SHOP_STORE: path, SHOP_KEYS: keys, SHOP_OUTBOX: outbox })
  let hasListened = false
  worker.once('listening', ({ address, port }) => {
    if (!isOpen) {
      console.log(`The shop is open at http://${address}:${port}. Its events are in ${path}.`)
      runPythonWorker(path, outbox, stopping.signal).catch(console.error)
    }
    console.log(`Worker ${worker.process.pid} takes requests.`)
    isOpen = hasListened = true
  })
  worker.once('exit', (code) => {
    if (stopping.signal.aborted) process.exitCode ||= code ?? 0
    else if (hasListened) startWorker()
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
for (let count = 0; count < WORKERS; count++) startWorker()
process.once('SIGINT', stop).once('SIGTERM', stop)
process.once(
  'exit',
  (code) => code === 0 && console.log('The shop is closed, and nothing is lost.'),
)
