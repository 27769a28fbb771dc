// The rules of commands that also apply to the client, which keeps no states.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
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
  const command = client.execute(voucher, 'a', spent, { signal: controller.signal })
  await expect(command).rejects.toMatchObject({ code: 'ERR_ABORTED', written, cause: 'too late' })
})
