// Two releases of a program have one consumer with different filters.
import { describe, expect, test } from 'vitest'
import type { ConsumerOptions, RecordedEvent, Store } from '../../index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const [OLD, NEW] = [
  ['placed', 'dropped'],
  ['placed', 'refunded'],
]

function releases(options: ConsumerOptions = {}) {
  const folder = temporaryFolder()
  const handled: string[] = []
  const failing = new Set<string>()
  const handle = ({ entity, fact }: RecordedEvent): void => {
    if (failing.has(`${entity} ${fact}`)) throw new Error('not now')
    handled.push(`${entity} ${fact}`)
  }
  const start = async (fact: string[]) => {
    const store = await openStore(folder, { shared: true })
    const consumer = await store.consume('mails', { fact }, handle, {
      from: 'start',
      onRetry() {},
      onParked() {},
      ...options,
    })
    /** Resolves with what it has handled on taking over. */
    const afterClosing = async (other: Store) => {
      handled.length = 0
      await other.close()
      await eventually(() => expect(consumer.active).toBe(true))
      await consumer.upTo()
      return [...handled]
    }
    const append = async (...lines: string[]) => {
      const events = lines.map((line) => line.split(' ') as [string, string])
      await store.append(events.map(([entity, fact]) => ({ entity, fact })))
      await consumer.upTo()
    }
    return { store, consumer, afterClosing, append }
  }
  return { start, handled, failing }
}

test.each(['entity', 'log'] as const)(
  'each gets once what the other has passed while it stood by (order: %s)',
  async (order) => {
    const { start } = releases({ order, from: 'now' })
    const old = await start(OLD)
    await old.append('a refunded', 'a placed')
    await old.store.consumers.parked('mails').count()
    const first = await start(NEW)
    await old.append('a refunded', 'a placed', 'b dropped', 'b refunded')
    const late = await start(NEW)
    await first.store.close()
    expect((await late.afterClosing(old.store)).sort()).toEqual(['a refunded', 'b refunded'])

    const rolledBack = await start(OLD)
    await late.append('c dropped', 'c placed', 'c refunded')
    expect(await rolledBack.afterClosing(late.store)).toEqual(['c dropped'])
  },
)

test('an event that was passed comes before the parked one of its entity', async () => {
  const { start, failing } = releases({ attempts: 1 })
  const [old, next] = [await start(OLD), await start(NEW)]
  failing.add('a placed')
  await old.append('a refunded', 'a placed', 'a refunded')
  failing.clear()
  expect(await next.afterClosing(old.store)).toEqual(['a refunded', 'a placed', 'a refunded'])
})

test("without an overlap, other filters with from: 'now' hold from the checkpoint on", async () => {
  const { start, handled } = releases({ from: 'now' })
  for (const filters of [OLD, NEW, OLD]) {
    const { store, append } = await start(filters)
    await append('a dropped', 'a refunded')
    await store.close()
  }
  expect(handled).toEqual(['a dropped', 'a refunded', 'a dropped'])
})

test('a filter that returns gets what was passed since it last ran', async () => {
  const { start, handled } = releases()
  for (const [nth, filters] of [OLD, NEW, OLD, NEW].entries()) {
    const { store, append } = await start(filters)
    await append(`e${nth} dropped`, ...(nth > 0 ? [`e${nth} refunded`] : []))
    await store.close()
  }
  expect(handled).toEqual([
    'e0 dropped',
    'e1 refunded',
    'e1 dropped',
    'e2 dropped',
    'e2 refunded',
    'e3 refunded',
  ])
})

test.each([false, true])(
  'a standby whose filter adds older events is refused (distribute: %s)',
  async (distribute) => {
    const { start } = releases({ distribute })
    const old = await start(OLD)
    await old.append('a refunded', 'a placed')
    await old.store.consumers.parked('mails').count()
    await rejectedArgument(() => start(NEW), 'filter')
  },
)

describe.each(['handler', 'worker', 'pull'] as const)('the changed filter of a %s', (kind) => {
  /** Returns a store whose consumer has passed 'refunded' at positions 5 and 9, and a function that runs that consumer. */
  async function passed() {
    const store = await openStore(temporaryFolder())
    const factAt = (at: number) => (at === 5 || at === 9 ? 'refunded' : 'placed')
    await store.append(
      Array.from({ length: 12 }, (_, at) => ({ entity: `e${at}`, fact: factAt(at) })),
    )
    const run = async (fact: string[], from?: ConsumerOptions['from']): Promise<number[]> => {
      if (kind === 'pull') {
        await store.consumers.create('mails', { fact }, { from })
        const leased = await store.consumers.receive('mails', { limit: 100 })
        await store.consumers.settle('mails', { done: leased.map(({ lease }) => lease) })
        return leased.map(({ event }) => event.position)
      }
      const seen: number[] = []
      const options = { from, distribute: kind === 'worker' }
      await using consumer = await store.consume(
        'mails',
        { fact },
        (event) => seen.push(event.position),
        options,
      )
      await consumer.upTo()
      return seen
    }
    expect(await run(OLD, 'start')).toHaveLength(10)
    return { store, run }
  }

  test('is refused while it adds passed events that from asks for', async () => {
    const { store, run } = await passed()
    for (const [from, first] of [
      ['start', 5],
      [undefined, 5],
      [5, 5],
      [6, 9],
    ] as const)
      await expect(run(NEW, from)).rejects.toMatchObject({
        code: 'ERR_INVALID_ARGUMENT',
        argument: 'filter',
        message: expect.stringContaining(`{ from: ${first} }`),
      })
    expect(await run(OLD)).toEqual([])
    await store.consumers.reset('mails', { from: 5 })
    expect(await run(NEW, 'start')).toEqual([5, 6, 7, 8, 9, 10, 11])
  })

  test.each(['now', 10] as const)('skips them with from: %s, once and for all', async (from) => {
    const { store, run } = await passed()
    expect(await run(NEW, from)).toEqual([])
    await store.append({ entity: 'late', fact: 'refunded' })
    expect(await run([...NEW, 'unused'], 'start')).toEqual([12])
  })
})
