// Processors that keep a checkpoint or a lock in a database of their own.
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import { emmettStore, type ProcessOptions } from '../../src/emmett/index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { RELEASES } from './emmett-releases.js'

type Message = { data: { n: number }; metadata: { checkpoint: bigint | string } }
const added = (...numbers: number[]) => numbers.map((n) => ({ type: 'Added', data: { n } }))

describe.each(RELEASES)('Emmett %s', (_, reactor) => {
  function database(checkpoint: unknown, type = 'reactor') {
    const own = { checkpoint, seen: [] as number[], steps: [] as string[] }
    const options = {
      processorId: 'mails',
      type,
      checkpoints: {
        read: async () => ({ lastCheckpoint: own.checkpoint }),
        async store({ message }: { message: Message }) {
          own.checkpoint = message.metadata.checkpoint
          return { success: true, newCheckpoint: own.checkpoint }
        },
      },
      hooks: {
        onStart: async () => void own.steps.push('lock'),
        onClose: () => sleep(50).then(() => void own.steps.push('unlock')),
      },
      eachMessage: ({ data }: Message) => void own.seen.push(data.n),
    }
    return Object.assign(own, { processor: () => reactor(options as never) })
  }

  async function withEvents() {
    const store = await memoryStore()
    const events = emmettStore(store)
    await events.appendToStream('s', added(1, 2, 3, 4))
    return { store, events }
  }

  test.each(['reactor', 'projector'])(
    'a new %s is refused until its checkpoint is translated',
    async (type) => {
      const [{ store, events }, own] = [await withEvents(), database(3n, type)]
      const run = async (options: ProcessOptions) => {
        await using consumer = await events.process(own.processor(), { resume: true, ...options })
        await consumer.upTo()
      }
      if (type === 'projector')
        await rejectedArgument(() => run({ resume: false }), 'options.resume')
      for (const startFrom of [undefined, 'BEGINNING', 'END', { lastCheckpoint: 2n }] as const)
        await rejectedArgument(() => run({ startFrom }), 'processor')
      for (const lastCheckpoint of [5n, -1n, '7:12'])
        await rejectedArgument(
          () => run({ startFrom: { lastCheckpoint } }),
          'options.startFrom.lastCheckpoint',
        )
      expect([own.seen, await store.consumers.get('mails')]).toEqual([[], undefined])
      own.checkpoint = null
      await run({ startFrom: { lastCheckpoint: 2n } })
      await events.appendToStream('s', added(5))
      await run({ startFrom: { lastCheckpoint: 2n } })
      expect(own.seen).toEqual([3, 4, 5])
    },
  )

  test('a checkpoint beyond the log is refused at a later start too, and loses no event', async () => {
    const [{ events }, own] = [await withEvents(), database(null)]
    await (await events.process(own.processor(), { startFrom: 'END' })).close()
    await events.appendToStream('s', added(5))
    own.checkpoint = 9n
    await rejectedArgument(() => events.process(own.processor()), 'processor')
    own.checkpoint = null
    await (await events.process(own.processor())).upTo()
    expect(own.seen).toEqual([5])
  })

  test.each(['store', 'consumer'] as const)(
    'closing the %s waits for the processor',
    async (which) => {
      const [{ store, events }, own] = [await withEvents(), database(null)]
      const consumer = await events.process(own.processor(), { startFrom: 'END' })
      await { store, consumer }[which].close()
      expect(own.steps).toEqual(['lock', 'unlock'])
    },
  )

  async function withStandby() {
    const [folder, own] = [temporaryFolder(), database(null)]
    const start = async () => {
      const events = emmettStore(await openStore(folder, { shared: true }))
      return { events, consumer: await events.process(own.processor(), { startFrom: 'END' }) }
    }
    const [first, standby] = [await start(), await start()]
    return { own, first: first.consumer, standby: standby.consumer, events: standby.events }
  }

  test('a standby starts its processor only after the other has closed', async () => {
    const { own, first, standby, events } = await withStandby()
    const closing = first.close()
    await events.appendToStream('s', added(1))
    await Promise.all([closing, standby.upTo()])
    expect([own.steps, own.seen]).toEqual([['lock', 'unlock', 'lock'], [1]])
  })

  test('a standby stops rather than take over with a checkpoint beyond the log', async () => {
    const { own, first, standby, events } = await withStandby()
    own.checkpoint = 9n
    await first.close()
    const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
      await vi.waitFor(() => expect(standby.active).toBe(true), 20_000)
      await events.appendToStream('s', added(1))
      await standby.stopped
    })
    expect(warnings).toEqual([expect.stringContaining('not in this log')])
    own.checkpoint = null
    await (await events.process(own.processor())).upTo()
    expect(own.seen).toEqual([1])
  })
})
