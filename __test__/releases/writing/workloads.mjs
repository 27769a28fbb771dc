// What an application does with a store. Each workload has its own entities, and a check in ../continuing.ts.
import assert from 'node:assert/strict'
import {
  CLOUD_EVENT,
  consumeAll,
  counter,
  DAY_MS,
  echo,
  filtersFor,
  importedLines,
  importLines,
  LIMITS,
  pay,
  projectAll,
  serveTenants,
  tokenFor,
  uuid,
} from '../application.mjs'

export const times = (count, entity, more) =>
  Array.from({ length: count }, (_, nth) => ({ entity, fact: 'noted', payload: { nth }, ...more }))

/** One append cannot have events both with and without an id. */
export async function appendEach(store, events) {
  for (const event of events) await store.append(event)
}

const deleteFirst = async (store, entity) =>
  store.delete(entity, { upTo: (await store.stream(entity).first()).position })

export const refuse = () => Promise.reject(new Error('The printer is on fire.'))

export async function appends(store) {
  const entity = 'shapes'
  await store.append([
    { entity, fact: 'bare' },
    {
      entity,
      fact: 'json',
      payload: { text: 'Grüße 🌍', list: [1.5, null, true] },
      metadata: { by: 'ada' },
    },
    { entity, fact: 'text', payload: 'plain' },
    { entity, fact: 'bytes', payload: Uint8Array.of(0, 255, 0), contentType: 'image/png' },
    { entity, fact: 'large', payload: 'large '.repeat(20_000) },
    {
      entity: 'näme/🌍',
      fact: 'placed',
      scope: 'org:acme/team:eng',
      tags: ['a', 'b'],
      clock: new Date('2001-02-03'),
    },
    {
      entity,
      fact: 'clocked',
      clock: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16),
    },
  ])
  const once = { entity: 'once', fact: 'placed' }
  const unless = { match: { entity: 'once' } }
  await store.append({ ...once, id: uuid(1) }, { expect: 'none', unless })
  await assert.rejects(store.append(once, { expect: 'none' }))
  await assert.rejects(store.append(once, { unless }))
}

export async function values(store, { has, scratch }) {
  for (const value of [1, { nested: ['two'] }]) await store.meta.set('setting', value)
  for (const value of [1, undefined]) await store.meta.set('removed', value)
  await importLines(store, scratch, importedLines(has))
  await importLines(store, scratch, [CLOUD_EVENT], { format: 'cloudevents' })
}

export async function commands(store, { has }) {
  const decide = () => ({ fact: 'noted' })
  await store.execute(counter('commands'), 'command:1', decide, { id: uuid(2) })
  if (has('clusters'))
    await store.execute(counter('some', { facts: ['noted'] }), 'command:1', decide, { id: uuid(3) })
  for (const [nth, { name, match, hit, miss }] of filtersFor('decided', has).entries()) {
    await store.append(miss)
    await store.append(hit(0), { unless: { match } })
    await assert.rejects(store.append(miss, { unless: { match } }))
    const { id, ...event } = hit(1)
    await store.execute(counter(name), [match], () => event, { id: uuid(10 + nth) })
  }
  // An append and a redaction each overtake a decision, whose append must then be rejected.
  await store.append(times(2, 'command:2'))
  const overtaking = [() => store.append(times(1, 'command:2')), () => store.redact('command:2')]
  for (const overtake of overtaking) {
    let attempt = 0
    await store.execute(counter('commands'), 'command:2', async () => {
      if (++attempt === 1) await overtake()
      return { fact: 'decided', payload: { attempt } }
    })
  }
}

/** The deletions before the compaction are purged, and the others only hide their events. */
export async function deletions(store, { has }) {
  for (const stage of ['purged', 'hidden']) {
    await appendEach(store, [
      {
        entity: `${stage}:whole`,
        fact: 'noted',
        id: uuid(stage === 'purged' ? 4 : 5),
        payload: `${stage} secret`,
      },
      ...times(2, `${stage}:start`),
      ...times(1, `${stage}:undone`),
      ...times(1, `${stage}:blank`),
      ...times(1, `${stage}:member`, { payload: { kept: 1, gone: 2 }, tags: ['kept', 'gone'] }),
    ])
    const { id } = await store.delete(`${stage}:whole`, {
      append: { entity: 'audit', fact: 'deleted' },
    })
    await store.meta.set(`deletion:${stage}`, id)
    await deleteFirst(store, `${stage}:start`)
    await store.undelete((await store.delete(`${stage}:undone`)).id)
    await store.redact(`${stage}:blank`)
    await store.redact(`${stage}:member`, {
      members: ['gone'],
      ...(has('redactedTags') && { tags: ['gone'] }),
    })
    if (stage === 'purged') await store.compact()
  }
  for (const { match, hit, miss } of filtersFor('deleted', has)) {
    await appendEach(store, [hit(0), miss])
    assert.equal((await store.delete(match)).events, 1)
  }
}

export async function retention(store, { has }) {
  const rules = filtersFor('expired', has)
  for (const { hit, miss } of rules) await store.append([miss, hit(0), hit(1)])
  for (const { name, match } of rules) await store.retention.set({ name, match, maxCount: 1 })

  for (const year of ['1990', '2200'])
    await store.append(times(1, 'aged', { clock: new Date(year) }))
  await store.retention.set({
    name: 'aged',
    match: { entity: 'aged' },
    maxAgeMs: DAY_MS,
    ageOf: 'clock',
  })

  await store.append([...times(3, 'account'), ...times(3, 'sensor', { fact: 'measured' })])
  await store.snapshots.save('account', { name: 'balance', version: 2, state: 3 })
  await store.retention.set({
    name: 'accounts',
    match: { entity: 'account' },
    behindSnapshot: 'balance',
  })
  await projectAll(store, 'measurements', { fact: 'measured' })
  await store.retention.set({ name: 'sensors', match: { fact: 'measured' }, maxCount: 1 })

  await store.append(times(2, 'trial'))
  await store.retention.set({ name: 'trial', match: { entity: 'trial' }, maxCount: 1 })
  await store.compact()
  await store.retention.delete('trial')
}

export async function states(store, { has }) {
  await store.append([
    ...times(3, 'state:current'),
    ...times(3, 'state:outdated'),
    ...times(1, 'state:own'),
  ])
  const state = { list: [1, 'two'] }
  await store.snapshots.save('state:own', {
    version: 0,
    revision: 3,
    state,
    metadata: { by: 'ada' },
  })
  // Only its deletion epoch tells that the first state is newer than its deletion, and the second older.
  await deleteFirst(store, 'state:current')
  for (const entity of ['state:current', 'state:outdated'])
    await store.load(counter('states'), entity)
  await deleteFirst(store, 'state:outdated')
  for (const { hit, miss } of filtersFor('projected', has)) {
    await appendEach(store, [hit(0), miss, hit(1)])
    await deleteFirst(store, miss.entity)
  }
  for (const { name, match } of filtersFor('projected', has)) {
    assert.equal(await projectAll(store, name, match), 1)
    await store.load(counter(`${name}-loaded`), [match])
  }
}

export async function consumers(store, { has }) {
  for (const { name, match, hit, miss } of filtersFor('consumed', has)) {
    await appendEach(store, [hit(0), miss])
    await consumeAll(store, name, match, () => {})
    await store.append(hit(1))
  }

  const jobs = { entity: { prefix: 'job:' } }
  await store.append([...times(2, 'job:bad'), ...times(1, 'job:good')])
  const failOnBad = ({ entity }) => entity === 'job:bad' && refuse()
  await consumeAll(store, 'parking', jobs, failOnBad, { attempts: 1 })
  await consumeAll(store, 'ordered', jobs, failOnBad, { attempts: 1, order: 'scope' })
  await consumeAll(store, 'rewound', jobs, () => {})
  await store.consumers.reset('rewound', { from: 'start' })

  let onRetry, onGood
  const settled = [
    new Promise((resolve) => {
      onRetry = resolve
    }),
    new Promise((resolve) => {
      onGood = resolve
    }),
  ]
  const handle = (event) => failOnBad(event) || onGood()
  const retrying = await store.consume('retrying', jobs, handle, {
    from: 'start',
    retryDelayMs: [60_000, 60_000],
    onRetry,
  })
  await Promise.all(settled)
  await retrying.close()

  await appendEach(store, [
    { entity: 'cause', fact: 'noted' },
    { entity: 'cause', fact: 'noted', id: uuid(6) },
  ])
  for (const name of ['first', 'again'])
    await consumeAll(store, name, { entity: 'cause' }, echo(name))
  await store.consumers.reset('again', { from: 'start', again: true })
  await consumeAll(store, 'again', { entity: 'cause' }, echo('again'))
}

export async function pullConsumers(store) {
  await store.append(['done', 'parked', 'leased'].flatMap((name) => times(1, `pull:${name}`)))
  await store.consumers.create(
    'pulled',
    { entity: { prefix: 'pull:' } },
    { from: 'start', attempts: 7, leaseMs: 2000, metadata: { team: 'a' } },
  )
  const leases = {}
  while (Object.keys(leases).length < 3)
    // The first releases with pull consumers had no lease ids.
    for (const { event, lease } of await store.consumers.receive('pulled', {
      limit: 3,
      waitMs: 1000,
    }))
      leases[event.entity] = [lease ?? event.position]
  await store.consumers.settle('pulled', {
    done: leases['pull:done'],
    park: leases['pull:parked'],
    error: 'No paper.',
  })
}

export async function timers(store) {
  await store.append([
    { entity: 'timer:past', fact: 'set', payload: { at: '2020-06-01T00:00:00Z' } },
    { entity: 'timer:future', fact: 'set', payload: { at: '2200-01-01T00:00:00Z' } },
  ])
  const [match, due] = [{ entity: { prefix: 'timer:' } }, { at: 'payload.at' }]
  await consumeAll(store, 'timed', match, refuse, { due })
  await consumeAll(store, 'delayed', match, refuse, { due: { afterMs: DAY_MS } })
  await consumeAll(store, 'timed-workers', match, refuse, { due, distribute: true })
  await store.consumers.create('timed-pull', match, { from: 'start', due, attempts: 4 })
  assert.deepEqual(await store.consumers.receive('timed-pull', { waitMs: 500 }), [])
}

export async function limitedTokens(store, { Store, scratch }) {
  await store.append({ entity: 'rival/order', fact: 'claimed' })
  const server = await serveTenants(store, scratch)
  for (const [nth, limits] of LIMITS.entries()) {
    assert.equal(await pay(server.url, limits, `key-${nth}`), 201)
    const client = await Store.connect(server.url, { token: tokenFor(limits) })
    await client.execute(counter('tenant'), 'acme/cart', () => ({ fact: 'noted' }), {
      id: uuid(20 + nth),
    })
    // This holds only because the token cannot see the rival's event.
    await client.append(
      { entity: 'acme/claim', fact: 'noted' },
      { unless: { match: { fact: 'claimed' } } },
    )
    await client.close()
  }
  await server.close()
}

export async function indexes(store) {
  await store.indexes.create({ name: 'customer', on: 'payload.customer', fact: 'ordered' })
  await store.indexes.create({ name: 'correlation', on: 'metadata.correlationId' })
  for (const customer of ['a', 'b', 'c'])
    await store.append({
      entity: 'indexed',
      fact: 'ordered',
      payload: { customer },
      metadata: { correlationID: customer },
    })
}

/** Each workload with the feature that it needs. Those that compact come first, so that the others' records stay as written. */
const WORKLOADS = [
  [appends, 'appends'],
  [indexes, 'indexes'],
  [retention, 'state'],
  [deletions, 'state'],
  [values, 'state'],
  [commands, 'state'],
  [states, 'state'],
  [limitedTokens, 'limitedTokens'],
  [consumers, 'state'],
  [timers, 'timers'],
  [pullConsumers, 'pullConsumers'],
]

/** Runs every workload that the release can. `after` is called with each that has ended. */
export async function runAll(store, release, after = () => {}) {
  for (const [workload, feature] of WORKLOADS) {
    if (release.has(feature)) await workload(store, release)
    await after(workload)
  }
}
