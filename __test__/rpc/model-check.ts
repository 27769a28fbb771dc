// Compares a store with what the processes of the model were told.
import { expect } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { openStore } from '../helpers/stores.js'

export interface Note {
  readonly is:
    | 'appended'
    | 'counted'
    | 'refused'
    | 'set'
    | 'deleted'
    | 'asked'
    | 'handling'
    | 'closed'
  readonly at: number
  readonly seq?: number
  readonly turn?: number
  readonly position?: number
  readonly id?: string
}

/** The notes of each process. */
export type Journals = ReadonlyMap<string, readonly Note[]>

/** The members of all payloads. Each fact has some. */
interface Payload {
  readonly by: string
  readonly seq: number
  readonly nth: number
  readonly count: number
  readonly turn: number
  readonly before: number
  readonly of: number
  readonly decision: string
}

type Stored = Payload & Pick<RecordedEvent, 'position' | 'version'>

/** A holder of a consumer that is cut off for 3 s loses it, and cannot know. This is a little less. */
const CUT_OFF_MS = 2000

function* notesOf(journals: Journals, is: Note['is']): Generator<Note & { by: string }> {
  for (const [by, notes] of journals)
    for (const note of notes) if (note.is === is) yield { ...note, by }
}

async function stored(store: Store, fact: string): Promise<Stored[]> {
  const all: Stored[] = []
  for await (const { payload, position, version } of store.query({ fact })) {
    const { filling: _, ...own } = payload as Payload & { filling?: string }
    all.push({ ...own, position, version })
  }
  return all
}

/** The appends of each process are there once, whole, in order and without a gap, where their receipts say. */
function* faultsOfAppends(events: Stored[], journals: Journals): Generator<string> {
  const next = new Map<string, string>()
  const places = new Map<string, number>()
  for (const { by, seq, nth, count, position } of events) {
    const due = next.get(by) ?? '0.0'
    if (`${seq}.${nth}` !== due)
      yield `${by} has ${seq}.${nth} at ${position}, in the place of ${due}`
    next.set(by, nth + 1 < count ? `${seq}.${nth + 1}` : `${seq + 1}.0`)
    if (nth === 0) places.set(`${by} ${seq}`, position)
    if (places.get(`${by} ${seq}`) !== position - nth) yield `append ${seq} of ${by} is torn`
  }
  for (const [by, due] of next) if (!due.endsWith('.0')) yield `the last append of ${by} is torn`
  for (const { by, seq, position } of notesOf(journals, 'appended')) {
    const place = places.get(`${by} ${seq}`)
    if (place !== position) yield `append ${seq} of ${by} is at ${place}, and not at ${position}`
  }
}

/** Each turn is stored once at most: surely if it was acknowledged, and not if it was refused. */
function* faultsOfTurns(events: Stored[], journals: Journals, is: Note['is']): Generator<string> {
  const places = new Map<string, number>()
  for (const { by, turn, position } of events) {
    if (places.has(`${by} ${turn}`)) yield `${by} has ${is} twice in turn ${turn}`
    places.set(`${by} ${turn}`, position)
  }
  for (const { by, turn, position } of notesOf(journals, is)) {
    const place = places.get(`${by} ${turn}`)
    if (place === undefined || place !== (position ?? place))
      yield `what ${by} has ${is} in turn ${turn} is lost`
  }
  if (is !== 'counted') return
  for (const { by, turn } of notesOf(journals, 'refused')) {
    if (places.has(`${by} ${turn}`)) yield `turn ${turn} of ${by} was refused, and is stored`
  }
  for (const { before, version, position } of events) {
    if (before !== version) yield `the decision at ${position} rests on an old state`
  }
}

function* faultsOfEffects(asked: Stored[], effects: Stored[]): Generator<string> {
  const ofJobs = new Map(asked.map(({ position }) => [position, [] as Stored[]]))
  for (const effect of effects) ofJobs.get(effect.of)?.push(effect)
  for (const [of, all] of ofJobs) {
    const decisions = new Set(all.map(({ decision }) => decision)).size
    if (decisions !== 1 || all.length !== all[0]?.count) {
      yield `the job at ${of} has ${all.length} effects of ${decisions} decisions`
    }
  }
}

/** No process begins a handler after another one has, unless either has been silent for too long meanwhile. */
function* faultsOfHolding(journals: Journals): Generator<string> {
  const wasCutOff = (by: string, from: number, to: number): boolean => {
    const times = (journals.get(by) ?? []).filter(({ is }) => is === 'appended').map(({ at }) => at)
    return [...times, Number.POSITIVE_INFINITY].some((at, nth) => {
      const before = times[nth - 1] ?? 0
      return at - before >= CUT_OFF_MS && at >= from && before + CUT_OFF_MS <= to
    })
  }
  const lastOf = new Map<string, number>()
  let previous: (Note & { by: string }) | undefined
  for (const note of [...notesOf(journals, 'handling')].sort((a, b) => a.at - b.at)) {
    const last = lastOf.get(note.by)
    if (last !== undefined && previous !== undefined && previous.by !== note.by) {
      const isExcused = [note.by, previous.by].some((by) =>
        wasCutOff(by, last - CUT_OFF_MS, note.at),
      )
      if (!isExcused) yield `${note.by} and ${previous.by} have consumed side by side`
    }
    lastOf.set(note.by, note.at)
    previous = note
  }
}

async function* faultsOfValues(store: Store, journals: Journals): AsyncGenerator<string> {
  for (const [by, notes] of journals) {
    const turn = notes.findLast(({ is }) => is === 'set')?.turn ?? -1
    const value = (await store.meta.get<number>(`own:${by}`)) ?? -1
    if (value !== turn && value !== turn + 1)
      yield `${by} has set ${turn}, and the value is ${value}`
  }
}

async function* faultsOfDeletions(
  store: Store,
  marks: Stored[],
  journals: Journals,
): AsyncGenerator<string> {
  const ids = (await store.deletions().toArray()).map(({ id }) => id)
  if (ids.length !== marks.length)
    yield `${ids.length} deletions have appended ${marks.length} events`
  for (const { by, turn, id = '' } of notesOf(journals, 'deleted')) {
    if (!ids.includes(id)) yield `the deletion of ${by} in turn ${turn} is not listed`
  }
  const left = new Set(
    (await store.query({ fact: 'doomed' }).toArray()).map(({ entity }) => entity),
  )
  for (const { by, turn } of marks) {
    if (left.has(`doomed:${by}:${turn}`)) yield `what ${by} has deleted in turn ${turn} is there`
  }
}

export async function check(folder: string, journals: Journals): Promise<void> {
  const store = await openStore(folder)
  const consumer = await store.consume('work', { fact: 'asked' }, ({ position }, { append }) =>
    append({ entity: 'effect', fact: 'done', payload: { of: position, count: 1 } }),
  )
  await consumer.upTo()
  const [asked, deleted] = [await stored(store, 'asked'), await stored(store, 'deleted')]
  const faults = [
    ...faultsOfAppends(await stored(store, 'noted'), journals),
    ...faultsOfTurns(await stored(store, 'counted'), journals, 'counted'),
    ...faultsOfTurns(asked, journals, 'asked'),
    ...faultsOfTurns(deleted, journals, 'deleted'),
    ...faultsOfEffects(asked, await stored(store, 'done')),
    ...faultsOfHolding(journals),
  ]
  for await (const fault of faultsOfValues(store, journals)) faults.push(fault)
  for await (const fault of faultsOfDeletions(store, deleted, journals)) faults.push(fault)
  expect(faults.slice(0, 20)).toEqual([])
  expect(await store.verify()).toMatchObject({ ok: true })
  const kinds = ['appended', 'counted', 'set', 'deleted', 'asked', 'handling', 'closed'] as const
  const done = Object.fromEntries(kinds.map((is) => [is, [...notesOf(journals, is)].length]))
  expect(kinds.filter((is) => done[is] === 0)).toEqual([])
  if (process.env.TETRALOG_STRESS === 'full') console.log({ processes: journals.size, ...done })
}
