// The rules of commands that also apply to the client, which keeps no states.
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import type { Fold } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { served } from '../server/servers.js'
import { interceptFetch } from './fetches.js'

type Voucher = { cents: number; plan: object }
const FREE = { title: 'Free' }
const voucher: Fold<Voucher> = {
  name: 'voucher',
  initial: () => ({ cents: 1000, plan: FREE }),
  apply(state) {
    state.cents -= 300
  },
}
const spent = () => ({ fact: 'spent' })
/** So many events do not come back with the receipt. */
const spentOften = () => Array.from({ length: 65 }, spent)

async function setUp() {
  const { store, url } = await served()
  return { store, client: connect(url) }
}

/** Like a request that gets no response, it ends only when its signal is aborted. */
const silence = ({ signal }: RequestInit) =>
  new Promise((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason)))

test('what decide does to the state of a named fold has no effect', async () => {
  const { client } = await setUp()
  const left: number[] = []
  for (const events of [[], [spent()], [], [spent()]]) {
    const { state } = await client.execute(voucher, 'a', (state) => {
      expect(state.plan).toBe(FREE)
      state.cents = 0
      return events
    })
    left.push(state.cents)
  }
  expect(left).toEqual([1000, 700, 700, 400])
})

test.each([
  ['few events', 'a', () => [spent(), { fact: 'other' }], 2, 700],
  ['many events', 'a', spentOften, 3, 1000 - 65 * 300],
  ['a query', { entity: 'a' }, () => ['a', 'b'].map((entity) => ({ entity, ...spent() })), 3, 700],
])(
  'a command with %s reads its events back only if it must',
  async (_, over, decide, count, cents) => {
    const { client } = await setUp()
    let requests = 0
    interceptFetch((send) => {
      requests++
      return send()
    })
    const { state } = await client.execute({ ...voucher, facts: ['spent'] }, over as string, decide)
    expect([requests, state.cents]).toEqual([count, cents])
  },
)

test('a command whose append cannot be sent rejects with the reason of its signal', async () => {
  const { store, client } = await setUp()
  const controller = new AbortController()
  let attempts = 0
  interceptFetch(async (send, path) => {
    if (!path.startsWith('/commands/')) return send()
    attempts++
    controller.abort('too late')
    throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } })
  })
  const command = client.execute(voucher, 'a', spent, { signal: controller.signal })
  await expect(command).rejects.toBe('too late')
  expect([attempts, await store.head()]).toEqual([1, -1])
})

test('a command that is aborted after it was sent still gets a prompt outcome', async () => {
  const { client } = await setUp()
  const controller = new AbortController()
  interceptFetch(async (send, path) => {
    const response = await send()
    if (path.startsWith('/commands/')) await sleep(1, controller.abort())
    return response
  })
  const command = client.execute(voucher, 'a', spent, { signal: controller.signal })
  expect(await command).toMatchObject({ version: 0, state: { cents: 700 } })
})

test.each([
  ['its append', 1, 'unknown'],
  ['its new state', 2, true],
])('a command that is aborted stops waiting for %s', { tags: 'slow' }, async (_, nth, written) => {
  const { client } = await setUp()
  const controller = new AbortController()
  let requests = 0
  interceptFetch((send, _, init) => {
    if (requests++ !== nth) return send()
    controller.abort('too late')
    return silence(init)
  })
  const command = client.execute(voucher, 'a', spentOften, { signal: controller.signal })
  await expect(command).rejects.toMatchObject({ code: 'ERR_ABORTED', written, cause: 'too late' })
})

describe('a command over several entities', () => {
  const both = { from: [voucher, 'a'], to: [voucher, 'b'] } as const

  test('is one append, which a Store recognises by its id', async () => {
    const { client, store } = await setUp()
    const id = crypto.randomUUID()
    const result = await client.execute(
      { ...both, read: [voucher, 'c'] },
      (states, versions, now) => {
        expect([versions, now]).toEqual([{ from: -1, to: -1, read: -1 }, expect.any(Date)])
        states.to.cents = 0
        return { to: [spent(), spent()], from: spent() }
      },
      { id },
    )
    expect(result).toMatchObject({
      states: { from: { cents: 700 }, to: { cents: 400 }, read: { cents: 1000 } },
      versions: { from: 0, to: 1, read: -1 },
      receipt: { count: 3, duplicate: false },
    })
    for (const one of [client, store]) {
      const again = await one.execute(both, () => expect.unreachable(), { id })
      expect(again).toMatchObject({ versions: { from: 0, to: 1 }, receipt: { duplicate: true } })
    }
  })

  test.each([
    ['appends', () => ({ from: spent() })],
    ['appends nothing', () => undefined],
    ['throws', (cents: number) => void (cents === 1000 && expect.unreachable())],
  ])('decides again if an entity has changed while it %s', async (_, decide) => {
    const { client, store } = await setUp()
    const { states } = await client.execute(both, async ({ to }) => {
      if (to.cents === 1000) await store.append({ entity: 'b', ...spent() })
      return decide(to.cents)
    })
    expect(states.to.cents).toBe(700)
  })

  test('conflicts with a deletion in any entity, and reports its own conditions', async () => {
    const { client, store } = await setUp()
    await store.append([
      { entity: 'b', fact: 'wrong' },
      { entity: 'b', ...spent() },
    ])
    const decide = async ({ to }: { to: Voucher }) => {
      if (to.cents === 400) await store.delete({ entity: 'b', fact: 'wrong' })
      return { from: spent() }
    }
    const unless = { match: { fact: 'frozen' } }
    expect((await client.execute(both, decide, { unless })).states.to.cents).toBe(700)
    await store.append({ entity: 'bank', fact: 'frozen' })
    const failed = { code: 'ERR_CONDITION_FAILED', index: 0 }
    await expect(client.execute(both, decide, { unless })).rejects.toMatchObject(failed)
  })

  test('takes turns with the commands on each entity', async () => {
    const { client } = await setUp()
    const once = { attempts: 1 }
    // A command waits only a second for its turn. Its timer is set during the call, and this one never fires.
    vi.useFakeTimers({ toFake: ['setTimeout'] })
    const commands = Promise.all([
      client.execute(voucher, 'b', spent, once),
      client.execute(both, () => ({ from: spent(), to: spent() }), once),
      client.execute(voucher, 'a', spent, once),
    ])
    vi.useRealTimers()
    const [, , last] = await commands
    expect(last.state.cents).toBe(400)
  })

  test('refuses mistakes, and passes on what decide throws', async () => {
    const { client, store } = await setUp()
    const execute = client.execute as (...args: unknown[]) => Promise<unknown>
    for (const entities of [{}, { ...both, to: [voucher, 'a'] }, { to: [voucher, [{}]] }])
      await expect(execute(entities, () => {})).rejects.toMatchObject({ argument: 'entities' })
    for (const decision of [spent(), [spent()], null])
      await expect(execute(both, () => decision)).rejects.toMatchObject({ argument: 'decide' })
    await expect(execute(both, () => Promise.reject(new Error('No.')))).rejects.toThrow('No.')
    expect(await store.head()).toBe(-1)
  })
})
