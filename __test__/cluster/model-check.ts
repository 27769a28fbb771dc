// The checks of the nodes of the model when they have ended.
import { expect } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { logOf } from './nodes.js'

export interface Note {
  readonly is: string
  readonly by: number
  readonly key: number
  readonly position: number
  readonly turn: number
  readonly entity: string
  readonly fate?: 'delete' | 'redact' | 'back'
}

interface Payload {
  readonly by: number
  readonly key: number
  readonly nth?: number
  readonly count?: number
  readonly before?: number
  readonly of: number
  readonly decision: string
}

const payloadOf = ({ payload }: RecordedEvent): Payload => payload as Payload

function grouped<T>(all: readonly T[], keyOf: (one: T) => unknown): Map<unknown, T[]> {
  const groups = new Map<unknown, T[]>()
  for (const one of all) groups.set(keyOf(one), [...(groups.get(keyOf(one)) ?? []), one])
  return groups
}

async function contentOf(store: Store) {
  const { ok } = await store.verify()
  const deletions = await store.deletions().toArray()
  return {
    ...{ ok, id: store.id, head: await store.head() },
    // Each node compacts when it likes.
    deletions: deletions.map(({ id, kind, at }) => ({ id, kind, at })),
    meta: await store.meta.list().toArray(),
    rules: await store.retention.list().toArray(),
    snapshots: await store.snapshots.list('common:0').toArray(),
    counters: await store.snapshots.list('counter:0').toArray(),
    place: (await store.consumers.get('work'))?.position,
  }
}

export async function checkEqual(first: Store, others: readonly Store[]): Promise<void> {
  const [content, log] = [await contentOf(first), await logOf(first)]
  expect(content.ok).toBe(true)
  for (const other of others) {
    expect(await contentOf(other)).toEqual(content)
    const own = await logOf(other)
    const nth = log.findIndex((line, nth) => line !== own[nth])
    expect([own.length, own[nth]]).toEqual([log.length, log[nth]])
  }
}

async function checkCalls(store: Store, notes: readonly Note[]): Promise<void> {
  const events = await store.query({ fact: ['noted', 'counted', 'reserved', 'asked'] }).toArray()
  const calls = grouped(events, (event) => `${payloadOf(event).by} ${payloadOf(event).key}`)
  for (const [call, own] of calls) {
    const { count = 1 } = payloadOf(own[0] as RecordedEvent)
    const offsets = own.map(({ position }) => position - (own[0]?.position ?? 0))
    expect(offsets, `${call} is there once, and whole`).toEqual([...Array(count).keys()])
  }
  const last = new Map<number, number>()
  const outcomes = notes.filter(({ is }) => is === 'stored' || is === 'refused')
  for (const note of outcomes.sort((one, other) => one.key - other.key)) {
    const [first] = calls.get(`${note.by} ${note.key}`) ?? []
    expect(first?.position, JSON.stringify(note)).toBe(note.position)
    if (first?.fact !== 'noted') continue
    expect(note.position, 'a caller keeps its order').toBeGreaterThan(last.get(note.by) ?? -1)
    last.set(note.by, note.position)
  }
  for (const event of events.filter(({ fact }) => fact === 'counted'))
    expect(payloadOf(event).before).toBe(event.version)
  const names = events.filter(({ fact }) => fact === 'reserved').map(({ tags }) => tags[0])
  expect(names).toEqual(names.map((_, nth) => `name:${nth}`))
}

async function checkEffects(store: Store): Promise<void> {
  const effects = grouped(await store.query({ fact: 'done' }).toArray(), (one) => payloadOf(one).of)
  for await (const { position } of store.query({ fact: 'asked' })) {
    const own = (effects.get(position) ?? []).map(payloadOf)
    expect(own, `the effect of ${position}`).toEqual(Array(own[0]?.count ?? 1).fill(own[0] ?? {}))
  }
}

export async function checkNotes(store: Store, notes: readonly Note[]): Promise<void> {
  await checkCalls(store, notes)
  await checkEffects(store)
  const lastOf = (is: string, keyOf: (note: Note) => unknown): Iterable<Note> =>
    new Map(notes.filter((note) => note.is === is).map((note) => [keyOf(note), note])).values()
  for (const { by, turn } of lastOf('set', ({ by }) => by))
    expect(await store.meta.get(`own:${by}`)).toBeGreaterThanOrEqual(turn)
  for (const { entity, fate } of lastOf('fate', ({ entity }) => entity)) {
    if (fate === undefined) continue
    const events = await store.stream(entity).toArray()
    const shown = events.map(({ payload }) => JSON.stringify(payload ?? null).includes('secret'))
    const expected = { delete: [], redact: [false, false], back: [true, true] }
    expect(shown, `${entity} after ${fate}`).toEqual(expected[fate])
  }
}
