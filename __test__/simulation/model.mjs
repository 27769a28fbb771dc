// The model of one lane, and its comparison with a store. A lane makes one call at a time, on names of its own. So at any moment,
// the store must show the lane exactly as it was after some number of its operations: events, values and states together.
import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { balance, laneOf, PEOPLE, people, SAMPLES, samples } from './domain.mjs'

/** The state of a lane before its first operation. States are never changed in place. */
export const EMPTY = {
  /** The visible events, and those that may have expired. */
  events: [],
  /** The number of versions that each entity has used. */
  versions: {},
  meta: {},
  snapshots: {},
  /** The `maxCount` of the retention rule for a fact. */
  rules: {},
  /** How many of a fact's oldest events a rule has been allowed to expire. */
  expirable: { sampled: 0, deposited: 0 },
  indexes: {},
  erased: [],
}

export const ofFact = (events, fact) => events.filter((event) => event.fact === fact)

export function withEvents(state, ...added) {
  const versions = { ...state.versions }
  const events = added.map(
    ({ entity, fact, scope = '', tags = [], payload, metadata, subject }) => {
      const version = versions[entity] ?? 0
      versions[entity] = version + 1
      return { entity, fact, scope, version, tags, payload, metadata, subject }
    },
  )
  return withRules({ ...state, versions, events: [...state.events, ...events] }, state.rules)
}

export function withRules(state, rules) {
  const expirable = { ...state.expirable }
  for (const [fact, maxCount] of Object.entries(rules))
    expirable[fact] = Math.max(expirable[fact], ofFact(state.events, fact).length - maxCount)
  return { ...state, rules, expirable }
}

/** Describes a stored event as the model does, which keeps long numbers as text. */
export function describe(event) {
  const { entity, fact, scope, version, tags, metadata, subject } = event
  const [number] = fact === 'registered' ? (event.text().match(/(?<="number":)\d+/) ?? []) : []
  const payload = number === undefined ? event.payload : { ...event.payload, number }
  // The entries of the blind index are judged by what searches find.
  const own = tags.filter((tag) => !tag.startsWith('$search'))
  return { entity, fact, scope, version, tags: own, payload, metadata, subject }
}

export const withoutErased = (events, erased) =>
  events.map((event) =>
    erased.includes(event.subject) ? { ...event, payload: { floor: event.payload.floor } } : event,
  )

/**
 * Reads a lane's events. A read applies new tombstones before each batch, so one that overlaps an expiry may have old
 * events and lack later ones. It is therefore repeated if any of its events have expired by its end.
 */
export async function readEvents(store, lane) {
  const [entity, fact] = [{ prefix: `${lane}/` }, Object.keys(EMPTY.expirable)]
  for (;;) {
    const events = await store.query({ entity }).toArray()
    const expirable = events.filter((event) => fact.includes(event.fact))
    if ((await store.query({ entity, fact }).count()) >= expirable.length)
      return events.map(describe)
  }
}

/** Returns the events in the export for a subject. They are decrypted, so they go to no file. */
export async function exportOf(store, subject) {
  const stream = new PassThrough()
  const exported = store.export(stream, { subject, match: {} }).finally(() => stream.end())
  const [lines] = await Promise.all([text(stream), exported])
  return (lines.match(/.+/g) ?? []).map((line) => JSON.parse(line))
}

/** Returns the events that the store must have. How many have expired by now is up to the store, within the rules' limits. */
export function expectedEvents(state, found, erased) {
  const expired = Object.entries(state.expirable).flatMap(([fact, most]) => {
    const all = ofFact(state.events, fact)
    return all.slice(0, Math.max(0, Math.min(most, all.length - ofFact(found, fact).length)))
  })
  const left = state.events.filter((event) => !expired.includes(event))
  return withoutErased(left, erased)
}

/** Reads all that a store has of a lane. `projected` has the states of the projections, if those are to be compared. */
export async function observe(store, lane, projected = {}) {
  const events = await readEvents(store, lane)
  const isOwn = (name) => name.startsWith(`${lane}/`)
  const snapshots = {}
  for await (const { entity } of store.snapshots.list(undefined, { name: 'manual' }))
    if (isOwn(entity))
      snapshots[entity] = (await store.snapshots.load(entity, { name: 'manual' }))?.state
  const named = async (reading, pick) => {
    const own = (await reading.toArray()).filter(({ name }) => isOwn(name))
    return Object.fromEntries(own.map((one) => [one.name.slice(lane.length + 1), pick(one)]))
  }
  return {
    events,
    snapshots,
    meta: await named(store.meta.list({ prefix: `${lane}/` }), ({ value }) => value),
    rules: await named(store.retention.list(), ({ maxCount }) => maxCount),
    indexes: await named(store.indexes.list(), ({ on }) => on),
    balance: (await store.load(balance, `${lane}/account`)).state,
    samples: projected.samples && (projected.samples[lane] ?? 0),
    people:
      projected.people &&
      Object.fromEntries(Object.entries(projected.people).filter(([one]) => laneOf(one) === lane)),
  }
}

/** Starts the projections from their saved states, and returns their current ones. */
export async function project(store) {
  const running = [store.project(samples, SAMPLES), store.project(people, PEOPLE)]
  for (const { stopped } of running) stopped.catch(() => {})
  const [sampled, known] = await Promise.all(running.map((one) => one.upTo()))
  await Promise.all(running.map((one) => one.close()))
  return { samples: sampled, people: known }
}

/** Returns what `observe()` must have found if the lane is in this state. */
export function expected(state, found, erased) {
  const events = expectedEvents(state, found.events, erased)
  const known = people.initial()
  for (const event of events) if (PEOPLE.fact.includes(event.fact)) people.apply(known, event)
  const { snapshots, meta, rules, indexes } = state
  return {
    ...{ events, snapshots, meta, rules, indexes },
    balance: ofFact(state.events, 'deposited').reduce(balance.apply, 0),
    samples: found.samples === undefined ? undefined : ofFact(state.events, 'sampled').length,
    people: found.people && known,
  }
}

/** Checks that names and counts, as lists and statistics give them, agree with the events. The store must be idle. */
export async function checkCounts(store) {
  const events = await store.all().toArray()
  const count = (namesOf) => {
    const counts = new Map()
    for (const name of events.flatMap(namesOf)) counts.set(name, (counts.get(name) ?? 0) + 1)
    return counts
  }
  for (const [reading, key, member = key] of [
    [store.entities(), 'entity'],
    [store.facts(), 'fact'],
    [store.scopes(), 'scope'],
    [store.tags(), 'tag', 'tags'],
  ]) {
    const listed = (await reading.toArray()).map((one) => [one[key], one.events])
    assert.deepEqual(
      new Map(listed),
      count((event) => event[member]),
    )
  }
  const stats = await store.stats()
  assert.deepEqual(
    [stats.events, await store.all().count(), stats.entities],
    [events.length, events.length, count(({ entity }) => entity).size],
  )
}
