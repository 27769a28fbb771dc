// Over HTTP, a final star is a pattern. The client refuses it, as a store does.
import { expect, test } from 'vitest'
import { connect } from '../../src/client/index.js'
import { served } from './servers.js'

test('HTTP takes a star as a pattern, and the client does not', async () => {
  const { call, store, url } = await served()
  await store.append(['user:1', 'user:2', 'order:1'].map((entity) => ({ entity, fact: 'f' })))
  const append = (entity: string) =>
    call('/events', {
      method: 'POST',
      body: { events: [{ entity: 'a', fact: 'f' }], unless: { match: { entity, scope: '*' } } },
    })
  expect([(await append('user:*')).status, (await append('item:*')).status]).toEqual([409, 201])

  const client = connect(url)
  expect(await client.query({ entity: { prefix: 'user:' } }).count()).toBe(2)
  expect(() => client.query({ entity: 'user:*' as string })).toThrow("{ prefix: 'user:' }")
  expect(() => client.query().scope('*')).toThrow('every scope')
  await expect(client.stream('user:*').toArray()).rejects.toThrow('no entity ends')
})

test('the client refuses a rounded id, as a store does', async () => {
  const { store, url } = await served()
  const payload = Buffer.from('{"id":9007199254740993}')
  await store.append({ entity: 'a', fact: 'f', contentType: 'application/json', payload })
  const [client, id] = [connect(url), 9007199254740993n]
  expect(() => client.query({ payload: { id: Number(id) } })).toThrow('pass a bigint')
  const count = { initial: () => 0, apply: (sum: number) => sum + 1 }
  const decide = () => ({ entity: 'b', fact: 'g' })
  expect((await client.execute(count, [{ payload: { id } }], decide)).state).toBe(1)
})

test('HTTP refuses a path in a filter, and a condition on an item of a list', async () => {
  const { call } = await served()
  const path = encodeURIComponent('{"contact.email":"x"}')
  expect((await call(`/events?payload=${path}`)).status).toBe(400)
  const events = [{ entity: 'a', fact: 'f', payload: { emails: ['x'], more: 'x'.repeat(9000) } }]
  const body = { events, unless: { match: { fact: 'f', payload: { emails: 'x' } } } }
  expect((await call('/events', { method: 'POST', body })).status).toBe(400)
})
