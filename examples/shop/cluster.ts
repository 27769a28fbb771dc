// The program behind `npm run shop:cluster`. It starts three nodes and some customers, lets you kill nodes, starts them
// again, and checks that nothing is lost.
import { type ChildProcess, fork } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { generateKey } from 'tetralog'
import { Customers, check } from './customers.js'
import type { NodeSettings } from './node.js'

const DOWN_MS = 3000
const firstPort = Number(process.env.PORT ?? 3000) || randomInt(20_000, 30_000)
const address = process.env.SHOP_JOURNAL || undefined
if (address !== undefined && !/^(postgres|postgresql|nats|tls):\/\//.test(address)) {
  console.error('SHOP_JOURNAL must begin with postgres:// or nats://. Without it, files are used.')
  process.exit(1)
}

const folder = mkdtempSync(join(tmpdir(), 'shop-'))
const outbox = join(folder, 'mails')
const paths = [1, 2, 3].map((number) => join(folder, `node-${number}`))
const keys = generateKey()
const secret = join(folder, 'secret')
writeFileSync(secret, generateKey(), { mode: 0o600 })
const nodes: ChildProcess[] = []
const ports = paths.map((_, nth) => firstPort + nth)
const urls = ports.map((port) => `http://127.0.0.1:${port}`)
let customers: Customers | undefined
let isClosing = false

/** Resolves when the node takes requests. Ends the program if it fails before. */
function start(nth: number): Promise<void> {
  const settings: NodeSettings = {
    path: paths[nth] as string,
    port: firstPort + nth,
    storePort: firstPort + nth + 100,
    ports,
    storePorts: ports.map((port) => port + 100),
    database: `${paths[nth]}.sqlite`,
    secret,
    outbox,
    vault: join(folder, 'vault'),
    journal: address ?? join(folder, 'journal'),
    name: basename(folder),
  }
  const env = { ...process.env, SHOP_NODE: JSON.stringify(settings), SHOP_KEYS: keys }
  const node = fork(new URL('node.js', import.meta.url), { env })
  nodes[nth] = node
  return new Promise((resolve) => {
    let hasListened = false
    node.once('message', () => {
      hasListened = true
      console.log(`Node ${nth + 1} (pid ${node.pid}) takes requests at ${urls[nth]}`)
      resolve()
    })
    node.once('exit', (_code, signal) => {
      if (isClosing) return
      if (hasListened || signal === 'SIGKILL') return resolve(replace(nth))
      console.error(`Node ${nth + 1} cannot start.`)
      void close(1)
    })
  })
}

async function replace(nth: number): Promise<void> {
  const taken = () => customers?.orders.length ?? 0
  const before = taken()
  console.log(`Node ${nth + 1} is gone. It is started again in ${DOWN_MS / 1000} seconds.`)
  await setTimeout(DOWN_MS)
  if (isClosing) return
  console.log(`The shop has taken ${taken() - before} orders without node ${nth + 1}.`)
  await start(nth)
  await report()
}

async function report(): Promise<void> {
  const orders = [...(customers?.orders ?? [])]
  const fault = await check(orders, paths, outbox)
  if (fault === undefined) {
    console.log(
      `Nothing is lost: each of ${orders.length} orders is on all 3 nodes, with one answer and one mail.`,
    )
  } else {
    console.error(`The check has failed: ${fault}.`)
    process.exitCode = 1
  }
}

async function close(code = process.exitCode): Promise<void> {
  if (isClosing) return
  isClosing = true
  const running = nodes.filter((node) => node.exitCode === null && node.signalCode === null)
  await Promise.all(running.map((node) => node.kill('SIGTERM') && once(node, 'exit')))
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  process.exit(code)
}

let isStopping = false
async function stop(): Promise<void> {
  if (isStopping || customers === undefined) return close()
  isStopping = true
  console.log('The shop closes after a last check, or at once with another ^C.')
  await customers.stop()
  await report()
  await close()
}

process.on('SIGINT', stop).on('SIGTERM', stop)
console.log(`The stores and the mails are in ${folder} until the end.`)
await Promise.all(paths.map((_, nth) => start(nth)))
customers = new Customers(urls)
console.log('Customers are ordering. Type 1, 2 or 3 and Enter to kill that node, or kill its pid.')
console.log('Enter alone checks all orders. ^C ends.')
createInterface(process.stdin).on('line', (line) => {
  if (line.trim() === '') void report()
  else if (!nodes[Number(line) - 1]?.kill('SIGKILL')) console.log('No such node is running.')
})
