// Processors that fail, in each release of Emmett.
import { describe, expect, test, vi } from 'vitest'
import { emmettStore } from '../../src/emmett/index.js'
import { memoryStore } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { RELEASES, type Reactor } from './emmett-releases.js'

allowWarnings('TETRALOG_HANDLER_FAILED')

const ALL = { startFrom: 'BEGINNING' } as const

interface Tables {
  rows: number[]
  checkpoint: unknown
}
type Step = 'begin' | 'handle' | 'commit' | 'acknowledge'
type Context = { transaction: Tables }
type Message = { data: { n: number }; metadata: { checkpoint: unknown } }

async function withEvents(count = 3) {
  const events = emmettStore(await memoryStore())
  const added = Array.from({ length: count }, (_, n) => ({ type: 'Added', data: { n: n + 1 } }))
  await events.appendToStream('s', added)
  return events
}

/** A read model that saves rows and checkpoint in one transaction. From the second event on, these steps fail, one after another. */
function database(reactor: Reactor, failing: Step[]) {
  const state = { tables: { rows: [], checkpoint: null } as Tables, onClose: vi.fn() }
  const pass = (step: Step, { rows }: Tables): void => {
    if (failing[0] === step && rows.length >= (step === 'begin' ? 1 : 2))
      throw new Error(`${failing.shift()} has failed`)
  }
  const options = {
    processorId: 'totals',
    hooks: { onClose: state.onClose },
    async processingScope(work: (context: Context) => Promise<unknown>, context: object) {
      const transaction = structuredClone(state.tables)
      pass('begin', transaction)
      const result = await work({ ...context, transaction })
      pass('commit', transaction)
      state.tables = transaction
      pass('acknowledge', transaction)
      return result
    },
    checkpoints: {
      read: async (_: unknown, { transaction }: Context) => ({
        lastCheckpoint: transaction.checkpoint,
      }),
      async store({ message }: { message: Message }, { transaction }: Context) {
        transaction.checkpoint = message.metadata.checkpoint
        return { success: true, newCheckpoint: transaction.checkpoint }
      },
    },
    eachMessage({ data }: Message, { transaction }: Context) {
      transaction.rows.push(data.n)
      pass('handle', transaction)
    },
  }
  return Object.assign(state, { processor: () => reactor(options as never) })
}

describe.each(RELEASES)('Emmett %s', (name, reactor) => {
  test('a failed handler is retried, without closing the processor or leaving listeners behind', async () => {
    const listeners = process.listenerCount('SIGTERM')
    const model = database(reactor, ['handle', 'begin', 'handle'])
    const processor = model.processor()
    const consumer = await (await withEvents(11)).process(processor, ALL)
    await consumer.upTo()
    expect(model.tables).toEqual({
      rows: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11],
      checkpoint: 'whenProcessed' in processor ? '0000000000000000011' : 11n,
    })
    expect(model.onClose).not.toHaveBeenCalled()
    await consumer.close()
    await vi.waitFor(() => expect(process.listenerCount('SIGTERM')).toBe(listeners), 20_000)
  })

  test('a reactor without checkpoints is retried, also if it never looks at its event', async () => {
    let calls = 0
    const eachMessage = () => {
      if (++calls === 2) throw new Error('once')
    }
    await (
      await (await withEvents()).process(reactor({ processorId: 'r', eachMessage }), ALL)
    ).upTo()
    expect(calls).toBe(4)
  })

  test.each<Step[]>([['commit'], ['commit', 'begin'], ['handle', 'commit'], ['acknowledge']])(
    'after a failed %s the consumer stops, and only a new processor goes on',
    async (...steps) => {
      const [events, model] = [await withEvents(), database(reactor, steps)]
      const processor = model.processor()
      for (const _ of [1, 2]) {
        const consumer = await events.process(processor, ALL)
        await expect(consumer.upTo()).rejects.toThrow()
        await vi.waitFor(() => expect(processor.isActive).toBe(false), 20_000)
        expect(model.tables.rows).not.toContain(3)
      }
      steps.length = 0
      await (await events.process(model.processor())).upTo()
      expect(model.tables.rows).toEqual([1, 2, 3])
    },
  )

  test('a projector that truncates at its start does not go on with half a read model', async () => {
    const rows: number[] = []
    let hasFailed = false
    const processor = reactor({
      processorId: 'p',
      type: 'projector',
      hooks: { onStart: async () => void rows.splice(0) },
      eachMessage({ data }: Message) {
        if (data.n === 2 && !hasFailed) {
          hasFailed = true
          throw new Error('once')
        }
        rows.push(data.n)
      },
    } as never)
    const upTo = (await (await withEvents()).process(processor, { resume: false })).upTo()
    if (name === '0.42.0') expect(await upTo.then(() => rows)).toEqual([1, 2, 3])
    else await expect(upTo).rejects.toThrow()
  })
})
