// Appends, commands and a handler insert one row for each of their events, in transactions that fail in every way.
import type { Fold, NewEvent, Store, TransactionFunction } from '../../../index.js'
import { uuidFrom } from '../../../index.js'
import { chance, pick, random, spread } from '../random.js'
import type { RowClient } from '../rows.js'
import { fail, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'
import { Abort } from './aborts.js'

const COUNT: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }
const THROWN = 'THROWN'

const isThrown = ({ code }: Failure): boolean => code === THROWN
const markOf = ({ payload }: { readonly payload?: unknown }): string => Object(payload).mark

/** Too large for the first entries of a node, even when it is compressed. */
const largeText = (): string => Array.from({ length: 12_000 }, () => random().toString(36)).join()

/** It always runs on nodes, because other stores refuse transactions. */
export async function transactions(): Promise<void> {
  const world = new World('nodes')
  const { rows } = world.deployment.journals.store
  /** The marks of the calls that have promised that nothing is stored. */
  const refused = new Set<string>()
  let marks = 0

  const eventOf = (entity: string, mark: string) =>
    ({ entity, fact: 'rowed', payload: { mark, text: chance(0.02) ? largeText() : '' } }) as const

  /** A repeat or an outdated decision collides with a row, and must not fail for that reason. */
  const inserting =
    (keyOf: (event: NewEvent) => string): TransactionFunction =>
    async (sql, [event]) => {
      await (sql as unknown as RowClient).insert(
        keyOf(event as NewEvent),
        markOf(event as NewEvent),
      )
      if (chance(0.2)) await sleep(spread(1, 300))
      if (chance(0.05)) throw Object.assign(new Error('The function fails.'), { code: THROWN })
    }

  function checkRow(mark: string): void {
    if (!rows.committed.values().some((value) => value === mark))
      fail('an acknowledged transaction has no row', mark)
  }

  /** Repeats the call for as long as its outcome is unknown, and sometimes after its success. */
  async function append(store: Store): Promise<void> {
    const mark = `m${marks++}`
    const event = { ...eventOf(pick(['a', 'b']), mark), ...(chance(0.5) && { id: uuidFrom(mark) }) }
    const insert = inserting(markOf)
    for (let isFirst = true, isAgain = true; isAgain && world.isBusy; isFirst = false) {
      const controller = new AbortController()
      let calls = 0
      const transaction: TransactionFunction = (...args) => {
        if (++calls > 1) fail("an append's function runs twice", mark)
        return insert(...args)
      }
      if (chance(0.15)) void sleep(spread(0.05, 500)).then(() => controller.abort())
      const call = () =>
        store.append(event, { transaction, signal: controller.signal }).catch((error: Failure) => {
          if (isFirst && error.written !== 'unknown') refused.add(mark)
          throw error
        })
      const isExpected = (error: Failure) => isThrown(error) || error.code === 'ERR_ABORTED'
      const result = await world.attempt(`append ${mark}`, call, isExpected)
      if (result) checkRow(mark)
      isAgain = event.id !== undefined && !refused.has(mark) && chance(result ? 0.3 : 0.8)
    }
  }

  async function command(store: Store): Promise<void> {
    const mark = `m${marks++}`
    const abort = chance(0.2) ? new Abort(mark) : undefined
    let key = ''
    const decide = (count: number) => {
      abort?.onDecide()
      key = `wallet/${count}`
      return eventOf('wallet', mark)
    }
    const options = { transaction: inserting(() => key), signal: abort?.signal }
    const call = () =>
      store
        .execute(COUNT, 'wallet', decide, options)
        .catch((error: Failure) => {
          if (!error.written) refused.add(mark)
          throw error
        })
        .finally(() => abort?.onSettled())
    const isExpected = (error: Failure) =>
      isThrown(error) ||
      error.code === 'ERR_WRONG_EXPECTED_VERSION' ||
      abort?.explains(error) === true
    if (await world.attempt(`command ${mark}`, call, isExpected)) checkRow(mark)
  }

  async function consume(store: Store): Promise<void> {
    const consumer = await store.consume(
      'effects',
      { fact: 'plain' },
      async ({ position }, delivery) => {
        const mark = `effect${position}`
        await delivery.append(eventOf('effects', mark), { transaction: inserting(markOf) })
        checkRow(mark)
      },
      { from: 'start', onRetry() {} },
    )
    consumer.stopped.catch(() => {})
  }

  function program(store: Store): void {
    for (const ms of [150, 400]) world.repeat(ms, () => append(store))
    for (const ms of [400, 800]) world.repeat(ms, () => command(store))
    const plain = () => store.append({ entity: 'plain', fact: 'plain' })
    world.repeat(300, () => world.attempt('plain', plain))
    world.repeat(900, () => world.attempt('value', () => store.meta.set('value', marks)))
    if (chance(0.5)) void world.attempt('consume', () => consume(store))
  }

  rows.faults = pick([0, 0.03, 0.15])
  await world.run(program, 3000)
  rows.faults = 0

  for (const machine of world.machines) {
    // A handler may still be at work, so the events must lie between the rows before and after the read.
    const before = [...rows.committed.values()]
    const read = async (store: Store) => {
      await store.sync()
      return await store.query({ fact: 'rowed' }).toArray()
    }
    const events = await world.check('read', read, machine)
    const [stored, after] = [new Set(events.map(markOf)), new Set(rows.committed.values())]
    if (stored.size < events.length) fail('a transaction is stored twice')
    for (const mark of stored) if (!after.has(mark)) fail('an event has no row', mark)
    for (const mark of before) if (!stored.has(mark)) fail('a row has no event', mark)
    for (const mark of refused) if (stored.has(mark)) fail('a refused transaction is stored', mark)
    for (const event of events.filter(({ entity }) => entity === 'wallet'))
      if (rows.committed.get(`wallet/${event.version}`) !== markOf(event))
        fail("a command's row is of another decision", markOf(event))
  }
  await world.until('a transaction stays open', () => rows.locks.size === 0)
}
