// The operations that read a lane, and compare the result with the model. They have the form of those in operations.mjs.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { Store, verifyLinks } from '../../dist/index.js'
import { plaintext, TENANTS, tenantOf } from './domain.mjs'
import { hasZstd } from './files.mjs'
import {
  describe,
  expected,
  expectedEvents,
  exportOf,
  observe,
  ofFact,
  readEvents,
  withoutErased,
} from './model.mjs'
import { assertNoPlaintextInFile } from './plaintext.mjs'

const reading = (weight, run) => ({
  weight,
  draw: () => ({}),
  run: (_, lane, state) => run(lane, state),
  apply: (state) => state,
})

const withoutVersions = (events) => events.map(({ version: _, ...event }) => event)
/** An import marks the copy of a redacted event with a tag. */
const withoutRedactedTag = (event) => ({
  ...event,
  tags: event.tags.filter((tag) => tag !== '$redacted'),
})
const positionsOf = (events) => events.map(({ position }) => position)

export const READINGS = {
  readAll: reading(3, async (lane, state) => {
    const found = await observe(lane.store, lane.name, { samples: await lane.samples.upTo() })
    assert.deepEqual(found, expected(state, found, state.erased))
  }),

  readAsTenant: reading(2, async (lane, state) => {
    const { tenant, name } = lane
    // Another store may take a second to hear of an erasure.
    const found = withoutErased(await readEvents(tenant, name), state.erased)
    assert.deepEqual(found, expectedEvents(state, found, state.erased))

    const other = TENANTS.find((one) => one !== tenantOf(name))
    const entities = [
      ...(await tenant.all({ backwards: true, limit: 50 }).toArray()),
      ...(await tenant.entities().toArray()),
      ...(await lane.get('/events?backwards=true&limit=50')),
    ].map(({ entity }) => entity)
    assert.deepEqual(
      entities.filter((entity) => tenantOf(entity) !== tenantOf(name)),
      [],
    )
    assert.equal(await tenant.query({ entity: { prefix: `${other}/` } }).count(), 0)
    for (const entity of [`${other}/0/meter`, `$$${other}/0/meter`]) {
      const event = { entity, fact: 'sampled', payload: { place: 'elsewhere' } }
      const error = await tenant.append(event).then(assert.fail, (error) => error)
      if (error.code !== 'ERR_FORBIDDEN') throw error
    }
  }),

  /** Declared indexes of all lanes come and go, so these filters run with and without one. */
  find: reading(2, async (lane, state) => {
    const person = lane.pick(ofFact(state.events, 'registered').filter((one) => one.payload?.name))
    if (person === undefined) return
    const { name, number } = person.payload
    const store = lane.pick([lane.store, lane.tenant])
    const first = await store.stream(person.entity).first()
    for (const filter of [{ fact: 'registered', payload: { name } }, { id: first.id }])
      assert.deepEqual(positionsOf(await store.query(filter).toArray()), [first.position])
    const byNumber = await lane.get(
      `/events?entity=${lane.name}/*&fact=registered&payload={"number":${number}}`,
    )
    assert.deepEqual(positionsOf(byNumber), [first.position])

    const related = state.events.filter(
      ({ metadata }) => metadata?.correlationId === person.metadata.correlationId,
    )
    assert.equal((await store.lineage(first)).events.length, related.length)
  }),

  search: reading(3, async (lane, state) => {
    const addresses = [0, 1, 2].slice(lane.random(3)).map((nth) => plaintext(lane.name, nth))
    const store = lane.pick([lane.store, lane.tenant])
    const events = await store.query({ fact: 'billed', payload: { address: addresses } }).toArray()
    const isKept = ({ subject }) => !state.erased.includes(subject)
    // Another store may take a second to hear of an erasure.
    const found = store === lane.store ? events : events.filter(isKept)
    const isWanted = (event) => addresses.includes(event.payload?.address) && isKept(event)
    assert.deepEqual(found.map(describe), ofFact(state.events, 'billed').filter(isWanted))
  }),

  exportSubject: reading(2, async (lane, state) => {
    // After a redaction of the envelope, only the declaration tells whose event it is.
    const subjectOf = ({ subject, metadata }) => subject ?? metadata?.customer
    const subject = lane.pick(state.events.flatMap((event) => subjectOf(event) ?? []))
    if (subject === undefined) return
    const found = await exportOf(lane.store, subject)
    // The record of an erasure is in the subject's own entity, which the export includes.
    const own = state.events.filter((event) => (subjectOf(event) ?? event.entity) === subject)
    const essence = ({ entity, fact, tags = [], payload }) => ({ entity, fact, tags, payload })
    assert.deepEqual(found.map(essence), withoutErased(own, state.erased).map(essence))
  }),

  /** The events of a person never expire, so each way to read them has one right result. */
  readPerson: reading(2, async (lane, state) => {
    const { entity } = lane.pick(ofFact(state.events, 'registered')) ?? {}
    if (entity === undefined) return
    const store = lane.pick([lane.store, lane.tenant])
    const versions = state.events
      .filter((one) => one.entity === entity)
      .map(({ version }) => version)
    const query = store.query({ entity })
    const { events, head } = await query.boundary()
    for (const found of [
      events,
      await query
        .orderBy('clock')
        .toArray()
        .then((all) => all.sort((a, b) => a.version - b.version)),
      await store.stream(entity, { asOf: head }).toArray(),
      (await store.stream(entity, { backwards: true }).toArray()).reverse(),
      [events[0], ...(await store.stream(entity, { after: events[0].checkpoint }).toArray())],
    ])
      assert.deepEqual(
        found.map(({ version }) => version),
        versions,
      )
    const [latest] = await store.latest([entity])
    assert.deepEqual(
      [
        latest.version,
        await store.version(entity),
        await store.exists(entity),
        await query.count(),
      ],
      [versions.at(-1), versions.at(-1), true, versions.length],
    )
    assert.ok((await store.positionAt(latest.recordedAt)) >= latest.position)
    if (events.some(({ redacted }) => redacted)) return
    // An undelete that came too late for some events leaves a gap.
    const gaps = versions.filter(
      (version, nth) => nth > 0 && version > versions[nth - 1] + 1,
    ).length
    const links = await verifyLinks(events)
    assert.deepEqual([links.ok, links.broken, links.gaps], [gaps === 0, [], gaps])
  }),

  exportAndImport: reading(1, async (lane, state) => {
    const format = lane.pick(['ndjson', 'cloudevents'])
    const file = join(
      lane.scratch,
      `${randomUUID()}${lane.pick(['', '.gz', hasZstd ? '.zst' : ''])}`,
    )
    await lane.store.export(file, {
      format,
      match: { entity: { prefix: `${lane.name}/` } },
      partial: true,
    })
    assertNoPlaintextInFile(file)
    await using(await Store.memory({ encryption: lane.encryption }), async (copy) => {
      await copy.import(file, { format })
      const found = (await readEvents(copy, lane.name)).map(withoutRedactedTag)
      const events = expectedEvents(state, found, state.erased)
      assert.deepEqual(withoutVersions(found), withoutVersions(events))
      const copies = new Map((await copy.all().toArray()).map((one) => [one.id, one.redacted]))
      for await (const { id, redacted } of lane.store.query({
        entity: { prefix: `${lane.name}/` },
      }))
        if (copies.has(id)) assert.equal(copies.get(id), redacted, `whether ${id} is redacted`)
    })
    assert.equal((await lane.store.import(file, { format })).events, 0, 'all are stored already')
    rmSync(file)
  }),
}

const using = (store, work) => work(store).finally(() => store.close())
