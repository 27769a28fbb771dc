// A program cannot tell whether the state of its command was kept, loaded or pending, except by speed. So each random
// program runs twice: at once with kept states and snapshots, and one command at a time with a full replay for each.
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import type { Delivery, Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { closeStores } from '../helpers/cleanup.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { memoryStore } from '../helpers/stores.js'
import { served } from '../server/servers.js'
import { type Caller, type Program, programs, runAtOnce, runOneByOne } from './commands-model.js'
import { MODES } from './modes.js'

vi.setConfig({ testTimeout: 120_000 * SCALE })

type Create = (typeof MODES)[string]
/** Runs a program at once, in a new store. */
type Way = (program: Program) => ReturnType<typeof runAtOnce>

async function expectAgreement(way: Way, count: number, all = programs): Promise<void> {
  const property = fc.property(all, async (program) => {
    const atOnce = await way(program)
    const oneByOne = await runOneByOne(program, await memoryStore(), atOnce)
    // The first difference is the informative one.
    for (const [round, { outcomes, log }] of oneByOne.entries()) {
      for (const [nth, outcome] of outcomes.entries())
        expect(atOnce[round]?.outcomes[nth], `command ${round}/${nth}`).toEqual(outcome)
      expect(atOnce[round]?.log, `the log after round ${round}`).toEqual(log)
    }
  })
  await fc.assert(property, { ...cases(count), plugins: [fc.afterEach(closeStores)] })
}

const inMode =
  (create: Create): Way =>
  async (program) => {
    const open = await create()
    const [own, other] = [await open(), await open()]
    try {
      return await runAtOnce(program, [own, other], other)
    } finally {
      // A client goes before its server.
      await own.close()
      await other.close()
    }
  }

const { embedded, ...others } = MODES

test('embedded commands do the same at once as one by one', () =>
  expectAgreement(inMode(embedded as Create), 15))

test.each(Object.entries(others))(
  'commands do the same at once as one by one: %s',
  { tags: 'slow' },
  (_, create) => expectAgreement(inMode(create), 15),
)

test("the HTTP client's commands do the same at once as one by one", { tags: 'slow' }, () =>
  expectAgreement(async (program) => {
    const store = await memoryStore()
    const { url } = await served({ store })
    return runAtOnce(program, [connect(url), connect(url)] as [Caller, Caller], store)
  }, 15),
)

/** Runs `work` inside a handler. With `lineage`, the handler's `execute()` wraps each `decide`. */
async function inHandler<T>(store: Store, work: (delivery: Delivery) => Promise<T>): Promise<T> {
  let result: Promise<T> | undefined
  const handler = async (_: unknown, delivery: Delivery) => {
    result = work(delivery)
    await result.catch(() => {})
  }
  await store.append({ entity: 'trigger', fact: 'pulled' })
  const consumer = await store.consume('model', { entity: 'trigger' }, handler, {
    from: 'start',
    lineage: true,
  })
  await consumer.upTo()
  return result as Promise<T>
}

test("a handler's commands do the same at once as one by one", { tags: 'slow' }, () => {
  // A handler must give each of its commands on an entity another id.
  const withUniqueIds = programs.map(({ shape, rounds }) => ({
    shape,
    rounds: rounds.map((round) => ({
      ...round,
      commands: round.commands.map((command) => ({ ...command, id: 'unique' as const })),
    })),
  }))
  const way: Way = async (program) => {
    const store = await memoryStore()
    return inHandler(store, ({ execute }) => {
      const caller = { execute, stream: (entity: string) => store.stream(entity) }
      return runAtOnce(program, [caller, caller], store)
    })
  }
  return expectAgreement(way, 15, withUniqueIds)
})
