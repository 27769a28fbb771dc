// The program behind `npm run shop`. It starts workers that share one port and one store, and replaces those that die.
import cluster from 'node:cluster'
import { fileURLToPath } from 'node:url'

const WORKERS = 3
const here = (name: string): string => fileURLToPath(new URL(name, import.meta.url))
const path = process.env.SHOP_STORE ?? here('../../../.tetralog/shop')
let isOpen = false
let isStopping = false

function startWorker(): void {
  const worker = cluster.fork({ SHOP_STORE: path })
  let hasListened = false
  worker.once('listening', ({ address, port }) => {
    if (!isOpen)
      console.log(`The shop is open at http://${address}:${port}. Its events are in ${path}.`)
    console.log(`Worker ${worker.process.pid} takes requests.`)
    isOpen = hasListened = true
  })
  worker.once('exit', (code) => {
    if (isStopping) process.exitCode ||= code ?? 0
    else if (hasListened) startWorker()
    else {
      // The next one could not start either.
      process.exitCode = 1
      stop()
    }
  })
}

function stop(): void {
  isStopping = true
  for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill('SIGTERM')
}

cluster.setupPrimary({ exec: here('worker.js') })
for (let count = 0; count < WORKERS; count++) startWorker()
process.once('SIGINT', stop).once('SIGTERM', stop)
process.once(
  'exit',
  (code) => code === 0 && console.log('The shop is closed, and nothing is lost.'),
)
