// The client inside Vue's reactive state, and with the `fetch()` of React Native and Next.js.
import { isReactive, reactive, readonly, ref, watch } from '@vue/reactivity'
import { expect, onTestFinished, test, vi } from 'vitest'
import { connect, type Fold, TetralogError } from '../../src/client/index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, positions } from '../helpers/stores.js'
import { served } from '../server/servers.js'
import { interceptFetch } from './fetches.js'

const count: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }

test.each([reactive, readonly])(
  'the client and all that it returns work inside %o',
  async (proxy) => {
    const wrap = <T>(value: T): T => {
      const state = (proxy as typeof reactive)({ value })
      watch(
        () => state,
        () => {},
        { deep: true },
      ).stop()
      return state.value as T
    }
    const { store, url } = await served()
    const client = wrap(connect(wrap([url]), wrap({ timeoutMs: 20_000 })))
    const given = {
      entity: 'a',
      fact: 'f',
      tags: ['t'],
      clock: new Date(5),
      payload: { list: [1] },
      metadata: Uint8Array.of(1),
    }
    const receipt = wrap(await client.append(wrap([given]), wrap({ expect: { a: -1 } })))
    expect([receipt.versions.get('a'), JSON.parse(JSON.stringify(receipt)).versions]).toEqual([
      0,
      { a: 0 },
    ])

    const query = wrap(wrap(client.query(wrap({ fact: ['f'] }))).tagged('t'))
    const { events, unless } = wrap(await query.boundary())
    const subscription = wrap(
      client.subscribe(query, wrap({ signal: new AbortController().signal })),
    )
    await client.consumers.create(
      'jobs',
      wrap({ fact: 'f' }),
      wrap({ from: 'start', attempts: 2 } as const),
    )
    const leases = wrap(await client.consumers.receive('jobs', wrap({ waitMs: 20_000 })))
    const stored = await store.event(0)
    const all = [
      events[0],
      leases[0]?.event,
      await wrap(client.stream('a')).first(),
      (await wrap(subscription[Symbol.asyncIterator]()).next()).value,
    ]
    for (const event of wrap(all)) {
      expect(isReactive(event)).toBe(proxy === reactive)
      for (const field of [
        'checkpoint',
        'clock',
        'link',
        'previousLink',
        'payload',
        'metadata',
      ] as const)
        expect(event?.[field]).toEqual(stored?.[field])
      for (const method of ['bytes', 'text', 'json', 'toJSON'] as const)
        expect(event?.detach()[method]()).toEqual(stored?.[method]())
    }
    expect([subscription.position, subscription.checkpoint]).toEqual([0, stored?.checkpoint])
    await subscription.close()
    expect(
      await client.consumers.settle('jobs', wrap({ release: leases.map(({ lease }) => lease) })),
    ).toEqual({ ignored: [] })
    expect(
      (await client.execute(wrap({ ...count, facts: ['f'] }), query, () => wrap(given))).state,
    ).toBe(2)

    const error = wrap(await client.append(given, { unless }).catch((thrown) => thrown))
    expect([error instanceof TetralogError, error.code, error.retryable]).toEqual([
      true,
      'ERR_CONDITION_FAILED',
      false,
    ])
  },
)

test('a call keeps the values that its arguments had, and refuses a ref', async () => {
  const client = connect((await served()).url)
  const form = reactive({ entity: 'a', fact: 'f', payload: { n: 1 } })
  const [appended, query] = [client.append(form), client.query(form)]
  form.payload.n = 2
  await appended
  expect(positions(await query.limit(5).toArray())).toEqual([0])
  expect((await query.boundary()).unless.match).toMatchObject([{ payload: { n: 1 } }])
  await rejectedArgument(
    () => client.append({ ...form, payload: { n: ref(1) } }),
    'events[0].payload.n',
  )
})

test.each([undefined, { pipe() {} }])(
  'a fetch() whose body is %o serves all but subscriptions, and caches nothing',
  async (body) => {
    const { url } = await served()
    const modes = new Set<unknown>()
    interceptFetch(async (send, _, init) => {
      modes.add(Object(init).cache)
      const response = await send()
      const [{ ok, status, headers }, text] = [response, await response.text()]
      return { ok, status, headers, body, text: async () => text }
    })
    const client = connect(url)
    expect((await client.append(eventsOf('a', 600))).count).toBe(600)
    expect((await client.execute(count, 'a', () => ({ fact: 'f' }))).state).toBe(601)
    expect(await client.query().toArray()).toHaveLength(601)
    expect(await client.consumers.get('unknown')).toBeUndefined()
    for (const one of [client, connect(url)])
      await rejectedArgument(() => one.subscribe()[Symbol.asyncIterator]().next(), 'fetch')
    expect([...modes]).toEqual(['no-store'])
  },
)

test.each([
  ['changes the URL', (url: string) => `${url}?_=1`],
  ['is rejected', () => expect.unreachable()],
])('the option cache is left out where it %s', async (_, urlOf) => {
  const { url } = await served()
  onTestFinished(() => void vi.unstubAllGlobals())
  vi.stubGlobal(
    'Request',
    class {
      url = urlOf(url)
    },
  )
  const keys: string[] = []
  interceptFetch((send, _, init) => send().finally(() => keys.push(...Object.keys(init))))
  await connect(url).latest('a')
  expect([keys.includes('method'), keys.includes('cache')]).toEqual([true, false])
})

test('the option cache is left out in a browser, which would repeat its preflights', async () => {
  const { url } = await served()
  onTestFinished(() => void vi.unstubAllGlobals())
  vi.stubGlobal('isSecureContext', false)
  const seen: unknown[] = []
  interceptFetch(async (send, _, options) => {
    const response = await send()
    seen.push('cache' in options, response.headers.get('cache-control'))
    return response
  })
  await connect(url).consumers.get('unknown')
  expect(seen).toEqual([false, 'no-store'])
})
