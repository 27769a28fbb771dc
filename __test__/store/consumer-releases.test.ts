// Two releases of a program have one consumer with different filters.
import { expect, test } from 'vitest'
import type { ConsumerOptions, RecordedEvent, Store } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'

allowWarnings('TETRALOG_CONSUMER_TWICE')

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
    const { start } = releases({ order })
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

test('without an overlap, other filters hold from the checkpoint on', async () => {
  const { start, handled } = releases()
  for (const filters of [OLD, NEW, OLD]) {
    const { store, append } = await start(filters)
    await append('a dropped', 'a refunded')
    await store.close()
  }
  expect(handled).toEqual(['a dropped', 'a refunded', 'a dropped'])
})

test('a consumer that stands by for one of its own process warns', async () => {
  const { start } = releases()
  expect(await warningsOf('TETRALOG_CONSUMER_TWICE', () => start(OLD))).toEqual([])
  expect(await warningsOf('TETRALOG_CONSUMER_TWICE', () => start(OLD))).toEqual([
    expect.stringContaining('hot reload'),
  ])
})
