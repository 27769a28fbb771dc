// One process of the model. It does everything at once until it is killed or its input ends, and notes in a journal what the
// store has acknowledged. What it can check by itself ends it with an error.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { openSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { randomOf } from './random.mjs'

const { by, seed, journal, main, folder, url, token } = JSON.parse(process.argv[2])
const { Store } = await import(main)
const random = randomOf(seed)
const file = openSync(journal, 'a')
/** Milliseconds on a clock that all processes share. */
const now = () => Number(process.hrtime.bigint() / 1000n) / 1000
const note = (is, fields) => writeSync(file, `${JSON.stringify({ is, at: now(), ...fields })}\n`)

async function open() {
  if (url === undefined) {
    const durability = ['sync', 'interval', 'none'][random(3)]
    const options = { durability, segmentMaxBytes: 1 << 20, lockTimeoutMs: 120_000 }
    return Store.open(folder, { shared: true, ...options })
  }
  for (;;) {
    try {
      return await Store.connect(url, { token })
    } catch (error) {
      if (error.code !== 'ERR_UNREACHABLE') throw error
      await sleep(20)
    }
  }
}

const store = await open()
let isEnding = false
let isClosing = false
let appends = 0
let ownVersion = -1

/** Gives the arguments of the next append. Each goes on from the one before, so none may fail or pass another. */
function nextAppend() {
  const seq = appends++
  const count = random(3) === 0 ? 1 + random(6) : 1
  const isOwn = random(2) === 0
  const hasIds = random(3) === 0
  const filling = 'x'.repeat(random(40) === 0 ? random(80_000) : random(100))
  const events = Array.from({ length: count }, (_, nth) => ({
    entity: isOwn ? `own:${by}` : `common:${random(5)}`,
    fact: 'noted',
    payload: { by, seq, nth, count, filling },
    ...(hasIds && { id: randomUUID() }),
  }))
  const expected = ownVersion === -1 ? 'none' : ownVersion
  if (isOwn) ownVersion += count
  return { seq, events, options: isOwn && random(2) === 0 ? { expect: expected } : {} }
}

function acknowledged(seq, events, { position, count, duplicate }) {
  note('appended', { seq, position })
  assert.equal(count, events.length)
  // Only an append with ids of its own can have been stored by somebody else.
  assert.ok(!duplicate || events[0].id !== undefined, `append ${seq} counts as a duplicate`)
  return { seq, position }
}

function burst() {
  return Promise.all(
    Array.from({ length: 1 + random(random(4) === 0 ? 30 : 4) }, async () => {
      const { seq, events, options } = nextAppend()
      const isSync = url === undefined && random(150) === 0
      const receipt = isSync
        ? store.appendSync(events, options)
        : await store.append(events, options)
      return acknowledged(seq, events, receipt)
    }),
  )
}

async function append() {
  const { seq, position } = (await burst()).at(-1)
  const { payload } = (await store.event(position)) ?? {}
  assert.deepEqual([payload?.by, payload?.seq], [by, seq], 'an own append is seen at once')
}

const counter = { name: 'counter', snapshotEvery: 5, initial: () => 0, apply: (n) => n + 1 }

async function decide(turn) {
  const entity = `counter:${random(2)}`
  const counted = (before) => ({ fact: 'counted', payload: { by, turn, before } })
  if (random(3) > 0) {
    const { receipt } = await store.execute(counter, entity, counted, { attempts: 1000 })
    return note('counted', { turn, position: receipt.position })
  }
  const version = await store.version(entity)
  try {
    const options = { expect: version === -1 ? 'none' : version }
    const { position } = await store.append({ entity, ...counted(version + 1) }, options)
    note('counted', { turn, position })
  } catch (error) {
    if (error.code !== 'ERR_WRONG_EXPECTED_VERSION') throw error
    note('refused', { turn })
  }
}

const replaced = new Set()
let common

async function setValues(turn) {
  await Promise.all([store.meta.set(`own:${by}`, turn), store.meta.set('common', `${by} ${turn}`)])
  note('set', { turn })
  assert.equal(await store.meta.get(`own:${by}`), turn, 'an own value is seen at once')
  const value = await store.meta.get('common')
  assert.ok(!replaced.has(value), `the value '${value}' has come back`)
  if (value !== common) replaced.add(common)
  common = value
}

async function forget(turn) {
  const entity = `doomed:${by}:${turn}`
  await store.append([1, 2].map(() => ({ entity, fact: 'doomed' })))
  const append = { entity: 'deletions', fact: 'deleted', payload: { by, turn } }
  const { id, events } = await store.delete(entity, { append })
  note('deleted', { turn, id })
  assert.deepEqual([events, await store.stream(entity).count()], [2, 0])
  if (random(15) === 0) await store.compact()
}

async function ask(turn) {
  const job = { entity: `job:${random(7)}`, fact: 'asked', payload: { by, turn } }
  note('asked', { turn, position: (await store.append(job)).position })
}

/** Decides otherwise each time, so a second effect of an event would show. */
async function handle({ position }, { append }) {
  note('handling', { position })
  const count = 1 + random(3)
  const payload = { of: position, decision: randomUUID(), count }
  const effect = () => ({ entity: `effect:${random(50)}`, fact: 'done', payload })
  await append(Array.from({ length: count }, effect))
  if (random(20) === 0) throw new Error('fails after its append')
}

async function follow() {
  const last = new Map()
  for await (const { payload } of store.subscribe({ fact: 'noted' }, { from: 'now' })) {
    const { seq, nth, count } = payload
    assert.deepEqual([seq, nth], last.get(payload.by) ?? [seq, nth], 'a follower gets each once')
    last.set(payload.by, nth + 1 < count ? [seq, nth + 1] : [seq + 1, 0])
  }
}

/** A store that closes waits only some seconds for a writer. */
function unlessClosed(error) {
  if (!isClosing || !['ERR_CLOSED', 'ERR_LOCKED', 'ERR_UNREACHABLE'].includes(error.code))
    throw error
}

async function repeat(step, pauseMs) {
  for (let turn = 0; !isEnding; turn++) {
    await step(turn).catch(unlessClosed)
    await sleep(random(pauseMs))
  }
}

const options = { concurrency: 3, retryDelayMs: [1, 1], attempts: 1000, onRetry() {} }
const consumer = await store.consume('work', { fact: 'asked' }, handle, options)
const appending = repeat(append, 60)
const work = Promise.all([
  consumer.stopped,
  follow().catch(unlessClosed),
  appending,
  repeat(decide, 150),
  repeat(setValues, 150),
  repeat(forget, 600),
  repeat(ask, 150),
])
console.log('ready')
await Promise.race([work, new Promise((resolve) => process.stdin.on('end', resolve).resume())])
isEnding = true
await appending
// These are under way at close(), as are calls of the other kinds. If one fails, all after it do.
const last = burst().catch((error) =>
  error.code === 'ERR_CLOSED' ? assert.fail(error) : unlessClosed(error),
)
isClosing = true
await Promise.all([last, store.close(), work])
note('closed', { appends })
