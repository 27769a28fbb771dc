// Goes on working with a store that writing/workloads.mjs has filled. The checks are independent of each other.

import { expect } from 'vitest'
import { type Receipt, type RecordedEvent, Store } from '../../index.js'
import { holdsOf } from '../helpers/retention.js'
import { temporaryFolder } from '../helpers/stores.js'
import {
  applied,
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
} from './application.mjs'
import type { Fixture } from './fixtures.js'

type Open = () => Promise<Store>
/** A check may close the store and open it again. It then returns the new one. */
type Check = (store: Store, fixture: Fixture, open: Open) => Promise<Store | undefined>

/** Runs a consumer until it has read the log, and returns the events that it has handled, as `entity@version`. */
export async function handledBy(store: Store, name: string, match: object, options = {}) {
  const handled: string[] = []
  const handle = ({ entity, version }: RecordedEvent) => void handled.push(`${entity}@${version}`)
  // A consumer that exists needs no start.
  await consumeAll(store, name, match, handle, { from: undefined, ...options })
  return handled
}

/** Returns a state, and how many events had to be applied for it. */
export async function withApplied(compute: () => Promise<unknown>) {
  applied.length = 0
  return { state: await compute(), applied: applied.length }
}

export const loaded = (store: Store, name: string, over: unknown) =>
  withApplied(async () => (await store.load(counter(name), over as string)).state)

const versionsOf = async (store: Store, entity: string) =>
  (await store.stream(entity).toArray()).map(({ version }) => version)

const undecided = () => expect.unreachable()

const appends: Check = async (store) => {
  const once = { entity: 'once', fact: 'placed' }
  expect(await store.append({ ...once, id: uuid(1) })).toMatchObject({
    duplicate: true,
    version: 0,
  })
  expect(await store.append(once, { expect: 0 })).toMatchObject({ duplicate: false, version: 1 })
  const [first, second] = await store.stream('once').toArray()
  expect(second?.previousLink).toEqual(first?.link)
  expect(await store.query({ scope: 'org:acme/*', tags: { all: ['a', 'b'] } }).count()).toBe(1)
}

const imports: Check = async (store, { has }) => {
  const [folder, lines] = [temporaryFolder(), importedLines(has)]
  expect(await importLines(store, folder, lines)).toMatchObject({
    events: 0,
    skipped: lines.length,
  })
  expect(await importLines(store, folder, [CLOUD_EVENT], { format: 'cloudevents' })).toMatchObject({
    events: 0,
    skipped: 1,
  })
}

const commands: Check = async (store, { has }) => {
  const retried = [
    await store.execute(counter('commands'), 'command:1', undecided, { id: uuid(2) }),
  ]
  if (has('clusters'))
    retried.push(
      await store.execute(counter('some', { facts: ['noted'] }), 'command:1', undecided, {
        id: uuid(3),
      }),
    )
  for (const { receipt } of retried) expect(receipt?.duplicate).toBe(true)
  for (const [nth, { name, match }] of filtersFor('decided', has).entries()) {
    const { receipt } = await store.execute(counter(name), [match], undecided, {
      id: uuid(10 + nth),
    })
    expect(receipt?.duplicate, name).toBe(true)
  }
}

export const deletions: Check = async (store) => {
  const hidden = { entity: 'hidden:whole', fact: 'noted', id: uuid(5), payload: 'hidden secret' }
  expect(await store.append(hidden)).toMatchObject({ duplicate: true })
  await store.undelete((await store.meta.get('deletion:hidden')) as string)
  expect((await store.latest('hidden:whole'))?.payload).toBe('hidden secret')
  await store.compact()
  expect(await store.exists('purged:whole')).toBe(false)
  for (const stage of ['purged', 'hidden']) {
    expect(await versionsOf(store, `${stage}:start`)).toEqual([1])
    expect((await store.latest(`${stage}:member`))?.payload).not.toHaveProperty('gone', 2)
  }
}

export const retention = async (first: Store, { has }: Fixture, open: Open): Promise<Store> => {
  let store = first
  const rules = filtersFor('expired', has)
  for (const { hit, miss } of rules) await store.append([miss, hit(2)])
  await store.append({ entity: 'aged', fact: 'noted', clock: new Date('1991') })
  await store.append(['trial', 'account'].map((entity) => ({ entity, fact: 'noted' })))
  await store.append({ entity: 'sensor', fact: 'measured' })
  expect(await projectAll(store, 'measurements', { fact: 'measured' })).toBe(4)
  // Rules are applied soon after a store has opened.
  await store.close()
  store = await open()
  // They first wait for the records of folds, which earlier releases did not keep.
  const heldBy = async () => new Set((await holdsOf(store)).map(({ name }) => name as string))
  await expect.poll(heldBy).toContain('unknown-folds')
  expect(await versionsOf(store, 'aged')).toEqual([1, 2])
  await store.retention.release('unknown-folds')
  // The workloads overlap, so the folds and consumers of the others hold these events too.
  for (const name of await heldBy())
    if (!(await store.retention.release(name))) await store.consumers.delete(name)
  const left: [string, number[]][] = [
    ['aged', [1]],
    ['sensor', [3]],
    ...rules.map(({ miss }): [string, number[]] => [miss.entity, [0, 3, 4]]),
  ]
  for (const [entity, versions] of left)
    await expect.poll(() => versionsOf(store, entity), { message: entity }).toEqual(versions)
  expect(await versionsOf(store, 'trial')).toEqual([1, 2])
  expect(await versionsOf(store, 'account')).not.toContain(0)
  expect(await loaded(store, 'balance', 'account')).toEqual({ state: 4, applied: 1 })
  await expect(loaded(store, 'unsaved', 'account')).rejects.toMatchObject({
    code: 'ERR_HISTORY_HIDDEN',
  })
  expect(await store.delete('sensor', { dryRun: true })).toMatchObject({
    lostReadModels: ['measurements'],
  })
  return store
}

const states: Check = async (store, { has }) => {
  expect(await store.snapshots.load('state:own')).toMatchObject({ state: { list: [1, 'two'] } })
  expect(await loaded(store, 'states', 'state:current')).toEqual({ state: 2, applied: 0 })
  expect(await loaded(store, 'states', 'state:outdated')).toEqual({ state: 2, applied: 2 })
  for (const { name, match, hit, miss } of filtersFor('projected', has)) {
    for (const event of [miss, hit(2)]) await store.append(event)
    const expected = { state: 2, applied: 1 }
    expect(await withApplied(() => projectAll(store, name, match)), name).toEqual(expected)
    expect(await loaded(store, `${name}-loaded`, [match]), name).toEqual(expected)
  }
}

const checkpoints: Check = async (store, { has }) => {
  for (const { name, match, hit, miss } of filtersFor('consumed', has)) {
    for (const event of [miss, hit(2)]) await store.append(event)
    expect(await handledBy(store, name, match)).toEqual([`${name}/1@2`, `${name}/1@4`])
  }
  expect(await handledBy(store, 'rewound', { entity: { prefix: 'job:' } })).toHaveLength(3)
}

const failures: Check = async (store, { has }) => {
  const [jobs, bad] = [{ entity: { prefix: 'job:' } }, ['job:bad@0', 'job:bad@1']]
  expect(await handledBy(store, 'parking', jobs)).toEqual([])
  expect(await store.consumers.retry('parking')).toBe(1)
  expect(await handledBy(store, 'parking', jobs)).toEqual(bad)

  await store.consumers.skip('ordered', '')
  expect(await handledBy(store, 'ordered', jobs, { order: 'scope' })).toEqual([
    'job:bad@1',
    'job:good@0',
  ])

  const attempts: string[] = []
  await using _ = await store.consume(
    'retrying',
    jobs,
    ({ entity }, { attempt }) => void attempts.push(`${entity} ${attempt}`),
  )
  await expect
    .poll(() => attempts)
    .toEqual([`job:bad ${has('storedRetries') ? 2 : 1}`, 'job:bad 1'])
}

const steps: Check = async (store) => {
  for (const name of ['first', 'again']) {
    const receipts: Receipt[] = []
    await store.consumers.reset(name, { from: 'start' })
    await consumeAll(store, name, { entity: 'cause' }, echo(name, receipts))
    expect(receipts.map(({ duplicate }) => duplicate)).toEqual(Array(6).fill(true))
    expect(receipts.at(-1)?.version).toBe(name === 'first' ? 5 : 11)
  }
}

async function receiveAll(store: Store, name: string): Promise<string[]> {
  const leases = await store.consumers.receive(name, { limit: 10, waitMs: 20_000 })
  expect(await store.consumers.settle(name, { done: leases.map(({ lease }) => lease) })).toEqual({
    ignored: [],
  })
  return leases.map(({ event }) => event.entity)
}

const pullConsumers: Check = async (store) => {
  expect(await receiveAll(store, 'pulled')).toEqual(['pull:leased'])
  expect(await store.consumers.retry('pulled')).toBe(1)
  expect(await receiveAll(store, 'pulled')).toEqual(['pull:parked'])
}

const timers: Check = async (store) => {
  const [match, due] = [{ entity: { prefix: 'timer:' } }, { at: 'payload.at' }]
  for (const [name, options, expected] of [
    ['timed', { due }, ['timer:past']],
    ['timed-workers', { due, distribute: true }, ['timer:past']],
    ['delayed', { due: { afterMs: DAY_MS } }, ['timer:future', 'timer:past']],
  ] as const) {
    const fired: string[] = []
    const consumer = await store.consume(
      name,
      match,
      ({ entity }) => void fired.push(entity),
      options,
    )
    await expect.poll(() => fired.toSorted()).toEqual(expected)
    await consumer.close()
    expect(await store.consumers.get(name)).toMatchObject({
      scheduled: 2 - expected.length,
      parked: 0,
    })
  }
  expect(await receiveAll(store, 'timed-pull')).toEqual(['timer:past'])
  expect(await store.consumers.get('timed-pull')).toMatchObject({
    nextDueAt: new Date('2200'),
    pull: { attempts: 4 },
  })
}

const limitedTokens: Check = async (store) => {
  const [server, head] = [await serveTenants(store, temporaryFolder()), await store.head()]
  for (const [nth, limits] of LIMITS.entries()) {
    expect(await pay(server.url, limits, `key-${nth}`), `key-${nth}`).toBe(200)
    await using client = await Store.connect(server.url, { token: tokenFor(limits) })
    await client.execute(counter('tenant'), 'acme/cart', undecided, { id: uuid(20 + nth) })
  }
  expect(await store.head()).toBe(head)
  expect(await pay(server.url, { entity: 'acme*' }, 'key-0')).toBe(201)
  await server.close()
}

const indexes: Check = async (store) => {
  await store.append({ entity: 'indexed', fact: 'ordered', payload: { customer: 'b' } })
  // Earlier releases did not index this spelling of the correlation id.
  for (const [filter, recordsTouched] of [
    [{ fact: 'ordered', payload: { customer: 'b' } }, 2],
    [{ metadata: { correlationID: 'b' } }, 1],
  ] as const) {
    await expect.poll(() => store.query(filter).explain()).toMatchObject({ recordsTouched })
    expect(await store.query(filter).count()).toBe(recordsTouched)
  }
}

/** Each check with its claim, and the feature that it needs. The one that compacts comes last, because that rewrites records. */
export const CHECKS: [claim: string, feature: string, check: Check][] = [
  ['an id is still a duplicate, and a stream continues', 'appends', appends],
  ['a repeated import adds nothing', 'state', imports],
  ['a repeated command is not decided again', 'state', commands],
  ['saved states are used, unless a deletion has outdated them', 'state', states],
  ['consumers resume at their checkpoints', 'state', checkpoints],
  ['retries and dead letters are handled in order', 'state', failures],
  ["a handler's steps are not repeated", 'state', steps],
  ['a pull consumer hands out what was leased or parked', 'pullConsumers', pullConsumers],
  ['the timers that are due fire', 'timers', timers],
  ['the idempotency keys of limited tokens still count', 'limitedTokens', limitedTokens],
  ['declared indexes are used', 'indexes', indexes],
  ['retention rules apply, and states outlive their events', 'state', retention],
  ['a deletion can be undone or purged', 'state', deletions],
]

/** Compares a store with the fixture's readings, and runs every check. */
export async function expectToContinue(fixture: Fixture, open: Open): Promise<void> {
  let store = await open()
  await fixture.expectReadings(store)
  for (const [, feature, check] of CHECKS)
    if (fixture.has(feature)) store = (await check(store, fixture, open)) ?? store
  expect((await store.verify()).ok).toBe(true)
  await store.close()
}
