// The program behind `npm run shop:cluster`. It starts PostgreSQL, three nodes and some customers, lets you kill nodes,
// starts them again, and checks that nothing is lost.
import { type ChildProcess, fork } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { generateKey } from 'tetralog'
import { Customers, check } from './customers.js'
import type { Sandbox } from './sandbox.js'
import type { ShopSettings } from './service.js'

const DOWN_MS = 3000
const firstPort = Number(process.env.PORT ?? 3000) || randomInt(20_000, 30_000)

// It is detached, so ^C does not reach it.
const sandbox = fork(new URL('sandbox.js', import.meta.url), {
  detached: true,
  stdio: ['pipe', 'inherit', 'inherit', 'ipc'],
})
sandbox.once('exit', (code) => process.exit(process.exitCode ?? code ?? 1))
const [{ folder, connectionString }] = (await once(sandbox, 'message')) as [Sandbox]

const outbox = join(folder, 'mails')
const secret = join(folder, 'secret')
writeFileSync(secret, generateKey(), { mode: 0o600 })
const env = {
  ...process.env,
  SHOP_JOURNAL: connectionString,
  SHOP_NAME: basename(folder),
  SHOP_KEYS: generateKey(),
  SHOP_OUTBOX: outbox,
  // A node keeps its working copy of the store there.
  TMPDIR: folder,
}
const nodes: ChildProcess[] = []
const ports = [0, 1, 2].map((nth) => firstPort + nth)
const storePorts = ports.map((port) => port + 100)
const urlOf = (port: number) => `http://127.0.0.1:${port}`
const urls = ports.map(urlOf)
let customers: Customers | undefined
let isClosing = false

/** Resolves when the node takes requests. Ends the program if it fails before. */
function start(nth: number): Promise<void> {
  const settings: ShopSettings = {
    port: ports[nth] as number,
    storePort: storePorts[nth] as number,
    ports,
    storePorts,
    secret,
  }
  const node = fork(new URL('node.js', import.meta.url), {
    env: { ...env, SHOP_NODE: JSON.stringify(settings) },
    // Each node holds the sandbox's input open, so the database stays until the last one has ended.
    stdio: ['ignore', 'inherit', 'inherit', 'ipc', sandbox.stdin],
  })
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
  console.log(
    `Node ${nth + 1} is gone. It is started again in ${DOWN_MS / 1000} seconds, with an empty disk.`,
  )
  await setTimeout(DOWN_MS)
  if (isClosing) return
  console.log(`The shop has taken ${taken() - before} orders without node ${nth + 1}.`)
  await start(nth)
  await report()
}

async function report(): Promise<void> {
  const orders = [...(customers?.orders ?? [])]
  const fault = await check(orders, urls, storePorts.map(urlOf), outbox)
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
  process.exitCode = code
  sandbox.stdin?.end()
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
console.log(`The mails are in ${outbox} until the end.`)
await Promise.all(ports.map((_, nth) => start(nth)))
customers = new Customers(urls)
console.log('Customers are ordering. Type 1, 2 or 3 and Enter to kill that node, or kill its pid.')
console.log('Enter alone checks all orders. ^C ends.')
createInterface(process.stdin).on('line', (line) => {
  if (line.trim() === '') void report()
  else if (!nodes[Number(line) - 1]?.kill('SIGKILL')) console.log('No such node is running.')
})
