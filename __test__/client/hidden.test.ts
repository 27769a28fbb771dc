// What the client does about events that it cannot read in full: purged and encrypted ones.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../../index.js'
import { connect, type Filter, type Fold } from '../../src/client/index.js'
import { keys, memoryVault } from '../helpers/encryption.js'
import { refused, rejected } from '../helpers/refusals.js'
import { served } from '../server/servers.js'
import { fileWith, grant, SECRET, signed } from '../server/signing.js'

const count: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }

test('after a compaction, a fold is refused unless its filters rule out the purged events', async () => {
  const { store, url } = await served({ jwt: { secret: fileWith(SECRET) } })
  await store.append(
    ['opened', 'tried', 'tried'].map((fact) => ({ entity: 'acme/1', fact, scope: 's' })),
  )
  await store.append({ entity: 'other/1', fact: 'placed' })
  await sleep(5)
  await store.retention.set({ name: 'old', match: { entity: 'acme/1' }, maxAgeMs: 1 })
  await store.compact()
  const [acme, tags] = [{ entity: { prefix: 'acme/' } }, { all: ['t'] }]
  const clientOf = (limits: object) =>
    connect(url, { token: signed({ tetralog: grant('read', limits) }) })
  const cases: [limits: object, over: Filter[], isRefused: boolean, asOf?: number][] = [
    [acme, [{ fact: 'tried' }], true],
    [acme, [{ entity: 'acme/1' }], true],
    [acme, [{ entity: 'acme/2' }, { fact: 'placed' }], false],
    [{ entity: { prefix: 'other/' } }, [{ entity: ['acme/1', { prefix: 'acme/' }] }], false],
    [{ entity: 'acme/2' }, [{ fact: 'tried' }], false],
    [{ scope: 's' }, [{ fact: 'tried' }], true],
    [{ scope: 's' }, [{ fact: 'placed' }], false],
    [{}, [{ tags }], true],
    [
      {},
      [
        { tags, fact: 'registered' },
        { entity: 'acme/2', fact: 'tried' },
      ],
      false,
    ],
    [{}, [{ fact: 'tried' }], true, 1],
  ]
  for (const [limits, over, isRefused, asOf] of cases) {
    const load = () => clientOf(limits).load(count, over, { asOf })
    if (isRefused)
      expect((await rejected(load, 'ERR_HISTORY_HIDDEN')).message).toContain(
        "List the fold's facts",
      )
    else expect((await load()).state).toBe(0)
  }
  const subscription = clientOf(acme).subscribe({ entity: 'acme/1' })
  for await (const _ of subscription.batches()) if (subscription.live) break
  expect(subscription.missed).toBe(2)
})

test('reads show the clear fields on request, and filters on encrypted fields are refused', async () => {
  const personal = { issued: { subject: 'entity', except: ['cents'] } } as const
  const store = await Store.memory({
    encryption: { keys, vault: await memoryVault(), personal: personal as never },
  })
  onTestFinished(() => store.close())
  const issued = { entity: 'a', fact: 'issued', payload: { cents: 500, name: 'Ada' } }
  await store.append(issued)
  const client = connect((await served({ store })).url)
  const clear = { decrypt: false }
  for (const events of [
    client.stream('a', clear),
    client.query({}, clear).limit(1),
    client.subscribe({}, clear),
  ]) {
    const iterator = events[Symbol.asyncIterator]()
    const { value } = await iterator.next()
    expect([value?.payload, value?.erased]).toEqual([{ cents: 500 }, true])
    await iterator.return?.()
  }
  const event = await client.latest('a')
  expect(refused(() => event?.payload, 'ERR_KEY').message).toContain('event.json()')
  expect(event?.json()).toMatchObject({ cents: 500 })

  const match = { fact: 'issued', payload: { name: 'Ada' } }
  const calls = [
    client.query(match).count(),
    client.load(count, [match]),
    client.append({ entity: 'b', fact: 'f' }, { unless: { match } }),
  ]
  expect(await Promise.all(calls.map((call) => call.catch(({ code }) => code)))).toEqual(
    Array(3).fill('ERR_INVALID_ARGUMENT'),
  )
})
