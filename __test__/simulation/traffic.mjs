// Calls in which the processes of the simulation compete: bursts of appends, commands on one entity, unique values and jobs.
// Their order is not known in advance, so traffic-check.ts compares the log with what each caller was told.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'

const YEAR_MS = 365 * 86_400_000
const counter = { name: 'counter', snapshotEvery: 5, initial: () => 0, apply: (n) => n + 1 }

/** Returns each kind of call, with the longest pause between two of them. */
export function trafficOf(store, client, { by, options }, { random, note, isOutage }) {
  const { maxPayloadBytes = 100_000 } = options
  let keys = 0

  /** Notes what became of a call that stores events with a key. */
  async function noted(key, call, refusal) {
    try {
      const receipt = await call
      note('stored', { key, position: receipt.position })
      return receipt
    } catch (error) {
      if (!isOutage(error) && !(refusal && error.code === refusal)) throw error
      if (isOutage(error)) assert.notEqual(error.written, undefined, error.stack)
      note(error.written ? 'unknown' : 'refused', { key, code: error.code })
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
    const other = await store
      .append(events.with(-1, { ...events.at(-1), payload: { by, key } }))
      .catch((error) => {
        if (error.code !== 'ERR_ID_CONFLICT') throw error
        return error
      })
    assert.equal(
      other.receipt?.position,
      receipt.position,
      'a used id with another payload is refused',
    )
  }

  const append = () => Promise.all(Array.from({ length: 1 + random(8) }, appendOne))

  async function decide() {
    const [entity, key] = [`counter:${random(2)}`, keys++]
    const counted = (before) => ({ fact: 'counted', payload: { by, key, before } })
    if (random(2) === 0) {
      const fold = random(2) === 0 ? counter : { ...counter, name: 'counted', facts: ['counted'] }
      const executed = (random(2) === 0 ? store : client).execute(fold, entity, counted, {
        attempts: 1000,
      })
      const checked = executed.then(({ state, version, receipt }) => {
        assert.deepEqual([state, version], [receipt.version + 1, receipt.version])
        return receipt
      })
      return noted(key, checked)
    }
    const version = await store.version(entity)
    const options = { expect: version === -1 ? 'none' : version }
    const appended = store.append({ entity, ...counted(version + 1) }, options)
    await noted(key, appended, 'ERR_WRONG_EXPECTED_VERSION')
  }

  async function reserve() {
    const [name, key] = [`name:${await store.query({ fact: 'reserved' }).count()}`, keys++]
    const event = { entity: `user:${by}`, fact: 'reserved', tags: [name], payload: { by, key } }
    const appended = store.append(event, {
      unless: { match: { fact: 'reserved', tags: { any: [name] } } },
    })
    await noted(key, appended, 'ERR_CONDITION_FAILED')
  }

  async function ask() {
    const key = keys++
    const job = { entity: `job:${random(7)}`, fact: 'asked', payload: { by, key } }
    await noted(key, (random(2) === 0 ? store : client).append(job))
  }

  /** Sets timers. A burst of distant ones fills pages on disk, and makes more waiting keys than stay in memory. */
  async function setTimers() {
    const timer = (fact, inMs, fate) => ({
      entity: `timer:${by}-${keys++}`,
      fact,
      payload: { at: Date.now() + inMs, fate },
    })
    const soon = () => random(3000) - 500
    const distant = () =>
      timer('set', YEAR_MS + random(YEAR_MS), random(2) === 0 ? 'declined' : 'deferred')
    const [deleted, lapsing] = [timer('set', 1000 + soon(), 'deleted'), timer('lapsing', soon())]
    const burst = Array.from({ length: random(5) === 0 ? 400 : 0 }, distant)
    await store.append([timer('set', soon()), deleted, lapsing, ...burst])
    note('lapsing', { entity: lapsing.entity })
    await store.delete(deleted.entity)
  }

  return [
    [setTimers, 1500],
    [append, 200],
    [decide, 300],
    [reserve, 500],
    [ask, 400],
  ]
}
