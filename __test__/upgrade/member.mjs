// A process of one release. It runs the commands that it gets as messages, on one store.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'

const load = (path) => import(pathToFileURL(`${process.argv[2]}/dist/${path}`).href)
const { Store } = await load('index.js')
const count = { name: 'count', snapshotEvery: 1, initial: () => 0, apply: (n) => n + 1 }
const filling = (nth) => ({ entity: `e${nth % 50}`, fact: 'f', payload: `${nth}`.padEnd(3000) })
let store
let consuming

async function journalAt({ name, connectionString, servers }) {
  return connectionString
    ? (await load('src/journals/postgres.js')).postgresJournal({ name, connectionString })
    : (await load('src/journals/nats.js')).natsJournal({ name, servers })
}

const commands = {
  async open(folder, { journal, ...options } = {}) {
    store = await Store.open(folder, {
      ...options,
      ...(journal && { journal: await journalAt(journal) }),
    })
  },
  async connect(url, token, options = {}) {
    store = await Store.connect(url, { token, ...options })
  },
  serve: async (tokens) => (await store.serve({ host: '127.0.0.1', port: 0, tokens })).url,
  backup: async (folder) => void (await store.backup(folder)),
  close: () => store.close(),
  call: (method, ...given) => store[method](...given),
  count: (filter) => store.query(filter).count(),
  project: (filter) => store.project(count, filter).upTo(),
  keepOne: (match) => store.retention.set({ name: 'one', match, maxCount: 1 }),

  /** Runs commands on one entity, each deciding for a time. Returns the states that they have decided on. */
  async compete(commands, decidingMs) {
    const seen = []
    const decide = (before) => sleep(decidingMs, { fact: 'counted', payload: before })
    while (seen.length < commands) seen.push((await store.execute(count, 'hot', decide)).state - 1)
    return seen
  },

  /** Appends an event for each of many entities, and lets a consumer park them all. */
  async parkMany(count) {
    await store.append(
      Array.from({ length: count }, (_, nth) => ({ entity: `job:${nth}`, fact: 'job' })),
    )
    const options = { attempts: 1, onRetry() {}, onParked() {} }
    const consumer = await store.consume(
      'jobs',
      { fact: 'job' },
      () => Promise.reject('no'),
      options,
    )
    await consumer.upTo()
    await consumer.close()
    return (await store.consumers.get('jobs')).parked
  },

  /** Retries what `parkMany` has left. Returns the number of events that were handled. */
  async handleParked() {
    let handled = 0
    const consumer = await store.consume('jobs', { fact: 'job' }, () => handled++)
    await store.consumers.retry('jobs')
    await consumer.upTo()
    await consumer.close()
    return handled
  },

  /** Runs a consumer until it has read the log. Returns the number of its timers. */
  async schedule(name, options) {
    const consumer = await store.consume(name, {}, () => assert.fail('a timer is early'), options)
    await consumer.upTo()
    await consumer.close()
    return (await store.consumers.get(name)).scheduled
  },

  /** Starts a consumer that keeps running. */
  async consume(name) {
    const consumer = await store.consume(name, {}, () => {})
    consuming = consumer.stopped
    consuming.catch(() => {})
    await consumer.upTo()
  },

  /** Waits until that consumer stops. */
  consumed: () => consuming,

  consumers: (method, ...given) => store.consumers[method](...given),

  /** Returns the number of events that a consumer handles without a `retry()`. */
  async handleWaiting() {
    let handled = 0
    const consumer = await store.consume('jobs', { fact: 'job' }, () => handled++)
    await consumer.upTo()
    await consumer.close()
    return handled
  },

  receive: async (name) => store.consumers.receive(name),

  positionNow: () => store.positionAt(new Date()),

  /** Opens a store, and returns the code of the first warning. */
  async openUntilWarning(folder) {
    process.removeAllListeners('warning')
    const [[{ code }]] = await Promise.all([once(process, 'warning'), commands.open(folder)])
    return code
  },

  /** Appends events that fill many batches. */
  async fill(count) {
    for (let from = 0; from < count; from += 100)
      await store.append(Array.from({ length: 100 }, (_, nth) => filling(from + nth)))
  },

  /** Throws unless scans, streams and `latest()` at the same time return what `fill` has appended. */
  async read(count) {
    const all = Array.from({ length: count }, (_, nth) => filling(nth))
    const names = [...new Set(all.map(({ entity }) => entity))]
    const streams = names.map((name) => all.filter(({ entity }) => entity === name))
    const plain = ({ entity, fact, payload }) => ({ entity, fact, payload })
    const reads = [store.all(), store.all(), ...names.map((name) => store.stream(name))]
    const [read, latest] = await Promise.all([
      Promise.all(reads.map(async (reading) => (await reading.toArray()).map(plain))),
      Promise.all(names.map((name) => store.latest(name))),
    ])
    assert.deepEqual(read, [all, all, ...streams])
    assert.deepEqual(
      latest.map(plain),
      streams.map((events) => events.at(-1)),
    )
  },

  /** Makes every kind of writing call, with names that begin with `by`. */
  async write(by) {
    const events = [1, 2, 3].map((payload) => ({ entity: `${by}/kept`, fact: 'f', payload }))
    await store.append([
      ...events,
      { entity: `${by}/gone`, fact: 'f' },
      { entity: `${by}/blank`, fact: 'f', payload: 1 },
    ])
    await store.undelete((await store.delete(`${by}/kept`)).id)
    await store.delete(`${by}/gone`)
    await store.redact(`${by}/blank`)
    for (const value of [1, 2]) await store.meta.set(by, value)
    await store.snapshots.save(`${by}/kept`, { version: 0, state: 'gone' })
    assert.equal(await store.snapshots.delete(`${by}/kept`), 1)
    await store.snapshots.save(`${by}/kept`, { version: 1, state: by })
    for (const name of [by, `${by}/gone`])
      await store.retention.set({ name, match: { fact: 'none' }, maxCount: 1 })
    assert.equal(await store.retention.delete(`${by}/gone`), true)
    await store.execute(count, 'counter', () => ({ fact: 'counted' }))
    const fail = () => Promise.reject(new Error('refused'))
    const consumer = await store.consume(by, { entity: `${by}/kept` }, fail, {
      attempts: 1,
      onRetry() {},
      onParked() {},
    })
    await consumer.upTo()
    await store.consumers.skip(by, `${by}/kept`)
    while ((await store.consumers.parked(by).first()) === undefined);
    await consumer.close()
    await store.compact()
  },

  /** Throws unless the store has all that `write` has left for each of the names. */
  async check(names) {
    await store.sync()
    const rules = (await store.retention.list().toArray()).map(({ name }) => name)
    assert.deepEqual(rules, names.toSorted())
    for (const by of names) {
      assert.deepEqual(
        [
          await store.stream(`${by}/kept`).count(),
          await store.exists(`${by}/gone`),
          (await store.latest(`${by}/blank`)).payload,
          await store.meta.get(by),
          (await store.snapshots.load(`${by}/kept`)).state,
          (await store.consumers.parked(by).first()).waiting,
        ],
        [3, false, undefined, 2, by, 1],
      )
    }
    assert.equal((await store.load(count, 'counter')).state, names.length)
    assert.equal((await store.verify()).ok, true)
  },
}

process.on('message', ([name, ...args]) =>
  new Promise((resolve) => resolve(commands[name](...args))).then(
    (result) => process.send({ result }),
    (error) => process.send({ error: `${error.code} ${error.stack}` }),
  ),
)
