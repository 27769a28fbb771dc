// Erasing exactly one thing: a tag, or the event with an id.
import { randomUUID } from 'node:crypto'
import { expect, test } from 'vitest'
import type { Store } from '../../index.js'
import { verifyEvent } from '../../src/proof/index.js'
import { filesWith } from '../cluster/nodes.js'
import { SIGNING, verifier } from '../helpers/keys.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { SCALE } from '../helpers/seeded.js'
import {
  eventsOf,
  memoryStore,
  openStore,
  positions,
  temporaryFolder,
  testOfWriter,
} from '../helpers/stores.js'
import { randomOf } from '../remote/random.mjs'

const SECRET = 'email:ada@example.org'
const USER = {
  entity: 'user:1',
  fact: 'registered',
  payload: { name: 'Ada' },
  tags: [SECRET, 'vip'],
}
const tagged = (tag: string) => ({ tags: { all: [tag] } })

test('an id takes one event, and is refused if entities share it', async () => {
  const store = await memoryStore()
  const [own, id] = [randomUUID(), randomUUID()]
  await store.append([
    { ...USER, id: own },
    { ...USER, id },
    { ...USER, entity: 'user:2', id },
  ])
  await rejectedArgument(() => store.delete({ id }), 'match.id')
  await rejectedArgument(
    () => store.redact({ id, entity: { prefix: 'user:' } }, { dryRun: true }),
    'match.id',
  )
  expect(await store.redact({ id: own })).toMatchObject({ events: 1 })
  const first = await store.delete({ id, entity: 'user:2' })
  expect(await store.delete({ id })).toMatchObject({ events: 1 })
  await store.undelete(first.id)
  expect(await store.all().toArray()).toMatchObject([
    { position: 0, redacted: true },
    { position: 2, redacted: false },
  ])
})

test('the ids of one filter do not widen the entities of another', async () => {
  const store = await memoryStore()
  const [x, y] = [randomUUID(), randomUUID()]
  await store.append([
    { ...USER, id: y },
    { ...USER, entity: 'other', id: x },
    { ...USER, entity: 'other', id: y },
  ])
  await store.delete([{ id: [x, y], entity: { prefix: 'user:' } }, { id: x }])
  expect(positions(await store.all().toArray())).toEqual([2])
})

test('the hidden version outlasts deletion and compaction', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 5))
  await store.delete('a')
  expect(await store.version('a', { hidden: true })).toBe(4)
  await store.compact()
  expect(await store.version('a', { hidden: true })).toBe(4)
  expect(await store.version('a', { hidden: false })).toBe(-1)
  expect(await store.version('b', { hidden: true })).toBe(-1)
  await rejectedArgument(() => store.version('a', { hidden: 1 as never }), 'options.hidden')
})

test('a redacted tag fails no condition, and takes nothing else with it', async () => {
  const store = await memoryStore()
  await store.append(USER)
  for (const tags of [[], false, SECRET])
    await rejectedArgument(() => store.redact('user:1', { tags: tags as never }), 'options.tags')
  const register = () =>
    store.append({ ...USER, entity: 'user:2' }, { unless: { match: tagged(SECRET) } })
  expect(await store.redact('user:1', { tags: [SECRET], dryRun: true })).toMatchObject({
    events: 1,
  })
  await rejected(register, 'ERR_CONDITION_FAILED')
  await store.redact(tagged(SECRET), { tags: [SECRET] })
  await register()
  expect(await store.latest('user:1')).toMatchObject({ ...USER, tags: ['vip'], redacted: true })
  const following = store.subscribe(tagged(SECRET))[Symbol.asyncIterator]()
  expect((await following.next()).value).toMatchObject({ entity: 'user:2' })
  await following.return?.()
})

test('a state over a tag loses the event, also if a compaction comes first', async () => {
  const store = await memoryStore()
  const count = { name: 'count', snapshotEvery: 1, initial: () => 0, apply: (n: number) => n + 1 }
  await store.append([USER, { ...USER, entity: 'user:2' }])
  expect((await store.load(count, store.query(tagged('vip')))).state).toBe(2)
  await store.redact('user:1', { tags: ['vip'] })
  await store.compact()
  expect((await store.load(count, store.query(tagged('vip')))).state).toBe(1)
})

testOfWriter('a compaction purges a tag from all files of a protected store', async () => {
  const folder = temporaryFolder()
  let store = await openStore(folder, SIGNING)
  await store.append([USER, ...eventsOf('user:1', 3)])
  // A compaction seals the segment, which gives it an index file.
  await store.append(eventsOf('other', 1))
  await store.delete('other')
  await store.compact()
  const head = await store.signHead()
  const { id } = await store.redact('user:1', { tags: [SECRET] })
  await store.close()
  expect(filesWith(folder, SECRET)).toContainEqual(expect.stringMatching(/\.idx$/))
  store = await openStore(folder, SIGNING)
  expect(await store.deletions().first()).toMatchObject({ events: 1, compacted: false })
  expect(verifyEvent(await store.proveEvent(0), verifier).event).toBeUndefined()
  expect(await store.compact()).toMatchObject({ events: 1 })
  expect(filesWith(folder, SECRET)).toEqual([])
  expect(await store.deletions().first()).toMatchObject({ compacted: true })
  await rejectedArgument(() => store.undelete(id), 'id')
  expect(await store.verify()).toMatchObject({ ok: true })
  expect(await store.signHead()).toBe(head)
  expect(verifyEvent(await store.proveEvent(1), verifier).event).toMatchObject({ version: 1 })
})

const TAGS = ['a', 'b', 'c']

interface Seen {
  readonly position: number
  readonly entity: string
  readonly tags: readonly string[]
  readonly payload: unknown
}

async function expectReads(store: Store, events: readonly Seen[]): Promise<void> {
  const all = await store.all().toArray()
  expect(
    all.map(({ position, entity, tags, payload }) => ({ position, entity, tags, payload })),
  ).toEqual(events)
  const listed = []
  for (const tag of TAGS) {
    const own = events.filter(({ tags }) => tags.includes(tag))
    if (own.length > 0) listed.push({ tag, events: own.length })
    for (const orderBy of ['position', 'clock'] as const) {
      expect(positions(await store.query(tagged(tag), { orderBy }).toArray())).toEqual(
        positions(own),
      )
      expect(await store.query(tagged(tag), { orderBy }).count()).toBe(own.length)
    }
    expect((await store.query(tagged(tag), { backwards: true }).first())?.position).toBe(
      own.at(-1)?.position,
    )
    expect(await store.query([{ tags: { any: [tag] } }, { entity: 'e0' }]).count()).toBe(
      events.filter((one) => own.includes(one) || one.entity === 'e0').length,
    )
  }
  expect(await store.tags().toArray()).toEqual(listed)
}

testOfWriter(
  'reads agree with a model under overlapping redactions, undoing and compaction',
  { tags: 'slow' },
  async () => {
    const random = randomOf(Number(process.env.TETRALOG_SEED ?? 1))
    const kinds = [
      {},
      { tags: true },
      { tags: ['a'] },
      { tags: ['a', 'b'] },
      { tags: ['c'], members: ['n'] },
      { members: ['n'] },
      undefined,
    ] as const
    type Options = { tags?: true | readonly string[]; members?: readonly string[] } | undefined
    const without = (event: Seen, options: Options): Seen[] => {
      if (options === undefined) return []
      const { tags, members } = options
      const payload = members ? event.payload && {} : tags && event.payload
      return [
        {
          ...event,
          payload,
          tags: event.tags.filter((tag) => tags !== true && !tags?.includes(tag)),
        },
      ]
    }
    for (let round = 0; round < 4 * SCALE; round++) {
      const store = await memoryStore()
      let stored: Seen[] = []
      const removals: { id: string; entity: string; upTo: number; options: Options }[] = []
      const seen = () =>
        removals.reduce(
          (events, { entity, upTo, options }) =>
            events.flatMap((one) =>
              one.entity === entity && one.position <= upTo ? without(one, options) : [one],
            ),
          stored,
        )
      for (let position = 0; position < 40; position++) {
        const event = {
          entity: `e${random(4)}`,
          tags: TAGS.filter(() => random(2) === 0),
          payload: { n: 1 },
        }
        await store.append({ ...event, fact: 'f' })
        stored.push({ ...event, position })
        const [step, entity, options] = [random(10), `e${random(4)}`, kinds[random(kinds.length)]]
        if (step < 5) {
          const changed = seen().filter(
            (one) =>
              one.entity === entity &&
              JSON.stringify(without(one, options)) !== JSON.stringify([one]),
          )
          const { id, events } = await (options
            ? store.redact(entity, options)
            : store.delete(entity))
          expect(events).toBe(changed.length)
          if (events > 0) removals.push({ id, entity, upTo: position, options })
          // It may cover what others hide, and would then outlast them.
          else if ((await store.deletions().first())?.id === id)
            removals.push({ id: '', entity, upTo: position, options })
        } else if (step < 7) {
          const nth = random(removals.length + 1)
          if (removals[nth]?.id) await store.undelete(removals.splice(nth, 1)[0]?.id as string)
        } else if (step === 7) {
          await store.compact()
          stored = seen()
          removals.length = 0
        }
        await expectReads(store, seen())
      }
      expect(await store.verify()).toMatchObject({ ok: true })
      await store.close()
    }
  },
)
