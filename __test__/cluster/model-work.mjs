// The work of one node of the model, all at once, until it is killed or told to end. It notes each outcome in a file.
// A check that fails here ends it with an error.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { openSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { randomOf } from '../rpc/random.mjs'

const counter = { name: 'counter', snapshotEvery: 5, initial: () => 0, apply: (n) => n + 1 }
const samples = { name: 'samples', initial: () => 0, apply: (n) => n + 1 }
const isOfJournal = (error) => error.code === 'ERR_JOURNAL'

/** Gives a function that ends the work. */
export async function work(store, { by, seed, notes, options: { maxPayloadBytes } }) {
  const random = randomOf(seed)
  const file = openSync(notes, 'a')
  const note = (is, fields) => writeSync(file, `${JSON.stringify({ is, by, ...fields })}\n`)
  let [isEnding, keys] = [false, 0]

  /** Notes what became of a call that stores events with a key. */
  async function noted(key, call, refusal) {
    try {
      const receipt = await call
      note('stored', { key, position: receipt.position })
      return receipt
    } catch (error) {
      if (!isOfJournal(error) && !(refusal && error.code === refusal)) throw error
      if (isOfJournal(error)) assert.notEqual(error.written, undefined, error.stack)
      note(error.written === 'unknown' ? 'unknown' : 'refused', { key, code: error.code })
    }
  }

  async function appendOne() {
    const key = keys++
    const isLarge = random(250) === 0
    const count = isLarge ? 3 : random(3) === 0 ? 1 + random(6) : 1
    const bytes = isLarge ? maxPayloadBytes - 1000 : random(40) === 0 ? random(40_000) : random(99)
    const hasIds = random(3) === 0
    const events = Array.from({ length: count }, (_, nth) => ({
      entity: random(2) === 0 ? `own:${by}` : `common:${random(5)}`,
      fact: 'noted',
      tags: [`tag:${random(200)}`],
      payload: { by, key, nth, count, filling: 'x'.repeat(bytes) },
      ...(hasIds && { id: randomUUID() }),
    }))
    const receipt = await noted(key, store.append(events))
    if (receipt === undefined) return
    assert.ok(hasIds || !receipt.duplicate, `append ${key} counts as a duplicate`)
    const { payload } = (await store.event(receipt.position)) ?? {}
    assert.deepEqual([payload?.by, payload?.key], [by, key], 'an own append is seen at once')
    if (!hasIds || random(4) > 0) return
    const again = await store.append(events)
    assert.deepEqual([again.duplicate, again.position], [true, receipt.position])
  }

  const append = () => Promise.all(Array.from({ length: 1 + random(8) }, appendOne))

  async function decide() {
    const [entity, key] = [`counter:${random(2)}`, keys++]
    const counted = (before) => ({ fact: 'counted', payload: { by, key, before } })
    if (random(2) === 0) {
      const executed = store.execute(counter, entity, counted, { attempts: 1000 })
      return noted(
        key,
        executed.then(({ receipt }) => receipt),
      )
    }
    const version = await store.version(entity)
    const options = { expect: version === -1 ? 'none' : version }
    const appended = store.append({ entity, ...counted(version + 1) }, options)
    await noted(key, appended, 'ERR_WRONG_EXPECTED_VERSION')
  }

  async function reserve() {
    const [name, key] = [`name:${await store.query({ fact: 'reserved' }).count()}`, keys++]
    const event = { entity: `user:${by}`, fact: 'reserved', tags: [name], payload: { by, key } }
    const appended = store.append(event, { unless: { match: { tags: { any: [name] } } } })
    await noted(key, appended, 'ERR_CONDITION_FAILED')
  }

  async function setValues(turn) {
    await Promise.all([store.meta.set(`own:${by}`, turn), store.meta.set('common', [by, turn])])
    note('set', { turn })
    assert.equal(await store.meta.get(`own:${by}`), turn, 'an own value is seen at once')
    const version = await store.version('common:0')
    if (version >= 0) await store.snapshots.save('common:0', { version, state: [by, turn] })
  }

  async function forget(turn) {
    const entity = `doomed:${by}:${turn}`
    await store.append([1, 2].map(() => ({ entity, fact: 'doomed', payload: { secret: turn } })))
    const how = random(2) === 0 ? 'delete' : 'redact'
    const append = { entity: 'deletions', fact: 'deleted', payload: { entity } }
    const { id, events } = await store[how](entity, { append })
    assert.equal(events, 2)
    note('fate', { entity, fate: how })
    if (random(8) === 0) {
      await store.compact()
      note('compacted')
    }
    if (random(2) === 0) return
    note('fate', { entity })
    await sleep(random(200))
    const fate = await store.undelete(id).then(
      () => 'back',
      (error) => {
        if (isOfJournal(error)) return undefined
        assert.match(error.message, /compact/)
        note('final')
        return how
      },
    )
    note('fate', { entity, fate })
  }

  async function sample() {
    await store.append([1, 2, 3].map(() => ({ entity: `sensor:${random(2)}`, fact: 'sampled' })))
    if (random(6) > 0) return
    await projection.upTo()
    await store.retention.set({ name: 'few', match: { fact: 'sampled' }, maxCount: 2 + random(9) })
    note('rule')
  }

  async function ask() {
    const key = keys++
    const job = { entity: `job:${random(7)}`, fact: 'asked', payload: { by, key } }
    await noted(key, store.append(job))
  }

  /** Decides otherwise each time, so a second effect of an event would show. */
  async function handle({ position }, { append }) {
    const count = 1 + random(3)
    const payload = { of: position, decision: randomUUID(), count }
    const effect = () => ({ entity: `effect:${random(50)}`, fact: 'done', payload })
    await append(Array.from({ length: count }, effect))
    if (random(20) === 0) throw new Error('fails after its append')
  }

  async function repeat(step, pauseMs) {
    for (let turn = 0; !isEnding; turn++) {
      await step(turn).catch((error) => {
        if (!isOfJournal(error)) throw error
      })
      await sleep(random(pauseMs))
    }
  }

  const projection = store.project(samples, [{ fact: 'sampled' }])
  const options = { concurrency: 3, retryDelayMs: [1, 20], attempts: 1000, onRetry() {} }
  const consumer = await store.consume('work', { fact: 'asked' }, handle, options)
  void consumer.stopped.then(() => assert.ok(isEnding, 'the consumer runs on'))
  const working = Promise.all([
    repeat(append, 150),
    repeat(decide, 300),
    repeat(reserve, 400),
    repeat(setValues, 400),
    repeat(forget, 800),
    repeat(sample, 500),
    repeat(ask, 300),
  ])
  return {
    async end() {
      isEnding = true
      await working
    },
    /** Resolves when all jobs are done. Gives the state of the read model. */
    async settle() {
      await store.sync()
      await consumer.upTo()
      return projection.upTo()
    },
  }
}
