// The program behind `npm run stress soak`. It loads a server with subscribers, writers and misbehaving clients for some
// minutes, then checks that no event was lost or duplicated, and that no memory or connection has leaked.
// It needs the built package, and a limit of 12,000 open files.
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { Agent, get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { CYCLE_MS, exceedLimits } from './soak/limits.mjs'
import { startRelay } from './soak/relay.mjs'
import {
  counts,
  fault,
  faults,
  finish,
  importBuilt,
  pause,
  stopLoad,
  testEnded,
  until,
} from './soak/run.mjs'
import { checkSubscribers, delivered, SUBSCRIBERS, subscribe } from './soak/subscribers.mjs'
import { sendVisitors } from './soak/visitors.mjs'
import { checkAppends, connectWriters, WRITERS } from './soak/writers.mjs'

const { Store } = await importBuilt('index.js')

const SAMPLE_MS = 2000
const SAMPLES_IN_A_LINE = 15
/** The factor by which memory may grow from the second third of a run to the last. The first third is a warm-up. */
const MAX_GROWTH = 1.15
/** The store's initial events. They exceed the socket buffers, so that a client that does not read causes backpressure. */
const BULK = { events: 2000, bytes: 8000 }

function minutesToRun() {
  try {
    const { values } = parseArgs({ options: { minutes: { type: 'string', default: '10' } } })
    if (Number(values.minutes) > 0) return Number(values.minutes)
  } catch {}
  console.error('Usage: npm run stress soak [-- --minutes N]    (default: 10)')
  process.exit(2)
}

async function fill(path) {
  const store = await Store.open(path)
  const payload = { mark: 'bulk', note: 'x'.repeat(BULK.bytes) }
  const event = { entity: randomUUID(), fact: 'filled', payload }
  await Promise.all(Array.from({ length: BULK.events }, () => store.append(event)))
  await store.close()
}

async function startServer(path) {
  const command = fileURLToPath(new URL('../dist/src/cli/main.js', import.meta.url))
  const words = [
    command,
    'serve',
    '--log-level',
    'warn',
    path,
    '--anonymous',
    '--host',
    '127.0.0.1',
    '--port',
    '0',
  ]
  const server = spawn(process.execPath, words)
  process.on('exit', () => server.kill('SIGKILL'))
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
  createInterface(server.stderr).on('line', (line) => fault(`The server says: ${line}`))
  const ended = once(server, 'close').then(([code, signal]) => {
    if (code !== 0 || !testEnded.aborted) fault(`The server has ended with ${signal ?? code}.`)
    if (!testEnded.aborted) conclude()
  })
  const [line] = await once(createInterface(server.stdout), 'line')
  return { url: new URL(JSON.parse(line).url), stop: () => server.kill() && ended }
}

/** One connection stays open for metrics, so that they can be read while the server refuses new connections. */
const agent = new Agent({ keepAlive: true })

async function metricsOf(url) {
  const [answer] = await once(get(new URL('/metrics', url), { agent }), 'response')
  const page = await text(answer)
  const figure = (name) => Number(new RegExp(`^tetralog_${name} (.*)$`, 'm').exec(page)?.[1])
  return {
    mib: Math.round(figure('resident_memory_bytes') / 2 ** 20),
    events: figure('events'),
    connections: figure('connections'),
    calls: figure('streams') + figure('requests_under_way'),
  }
}

const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1]
const printRow = (...cells) => console.log(cells.map((cell) => `${cell}`.padStart(12)).join(''))

/** Prints the server's metrics until the time is over, and returns all samples. */
async function watch(url, ms) {
  printRow(
    'seconds',
    'least MiB',
    'median MiB',
    'most MiB',
    'connections',
    'calls',
    'stored',
    'delivered',
  )
  const samples = []
  for (const start = Date.now(); Date.now() - start < ms;) {
    await pause(SAMPLE_MS)
    const sample = { ...(await metricsOf(url)), ms: Date.now() - start }
    if (samples.push(sample) % SAMPLES_IN_A_LINE !== 0) continue
    const last = (name) => samples.slice(-SAMPLES_IN_A_LINE).map((one) => one[name])
    const memory = [Math.min(...last('mib')), median(last('mib')), Math.max(...last('mib'))]
    const load = [median(last('connections')), median(last('calls'))]
    printRow(Math.round(sample.ms / 1000), ...memory, ...load, sample.events, delivered())
  }
  return samples
}

/** Compares lower quartiles. Garbage from a burst of clients raises samples only briefly, but a leak raises the lowest too. */
function checkMemory(samples) {
  if (minutes * 60_000 < 9 * CYCLE_MS) return 'not judged in so short a run'
  const third = Math.floor(samples.length / 3)
  const low = (some) => some.map(({ mib }) => mib).sort((a, b) => a - b)[some.length >> 2]
  const [before, after] = [low(samples.slice(third, 2 * third)), low(samples.slice(2 * third))]
  if (!(after <= before * MAX_GROWTH))
    fault(`The server's memory has grown from ${before} to ${after} MiB.`)
  return `${before} MiB in the second third, ${after} MiB in the last`
}

/** Reads the log directly from its files, not through the server. */
async function readLog(path) {
  const store = await Store.open(path, { readOnly: true })
  const log = []
  for await (const { position, entity, fact, payload } of store.all())
    log.push({ position, entity, fact, mark: payload.mark })
  if (!(await store.verify()).ok) fault('The store is damaged.')
  await store.close()
  return log
}

function conclude() {
  for (const [what, times] of faults) console.log(`FAULT, ${times} ×: ${what}`)
  if (faults.size === 0) rmSync(folder, { recursive: true })
  console.log(faults.size === 0 ? 'No fault.' : `The store is kept in ${folder}.`)
  process.exit(faults.size === 0 ? 0 : 1)
}

const minutes = minutesToRun()
const folder = mkdtempSync(join(tmpdir(), 'tetralog-soak-'))
await fill(folder)
const { url, stop } = await startServer(folder)
const relay = await startRelay(url)
await subscribe(url, relay.url)
const write = await connectWriters(url, relay.url)
console.log(`${SUBSCRIBERS} subscribers and ${WRITERS} writers, for ${minutes} minutes.`)

const load = Promise.all([write(), relay.injectFaults(), sendVisitors(url), exceedLimits(url)])
const samples = await watch(url, minutes * 60_000)
stopLoad()
await load

const log = await readLog(folder)
const acknowledged = checkAppends(log.slice(BULK.events))
await checkSubscribers(log)
finish()
let left
const isEmpty = await until(30_000, async () => {
  left = await metricsOf(url)
  return left.connections === 1 && left.calls === 0
})
if (!isEmpty)
  fault(
    `After all clients left, the server still had ${left.connections - 1} connections and ${left.calls} calls.`,
  )
await stop()

for (const what of [...counts.keys()].sort())
  console.log(`${`${counts.get(what)}`.padStart(12)} ${what}`)
console.log(
  `${acknowledged} events acknowledged, ${delivered()} delivered. Memory: ${checkMemory(samples)}.`,
)
conclude()
