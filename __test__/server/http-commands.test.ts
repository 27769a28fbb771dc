// Commands and posted reads, as a program in another language uses them.
import { expect, test } from 'vitest'
import { uuidFrom } from '../../index.js'
import { eventsOf } from '../helpers/stores.js'
import { collected, eventually, objectsIn, served } from './servers.js'

const count = { initial: () => 0, apply: (events: number) => events + 1 }
const id = uuidFrom('command')

test('a command is stored once, and has the receipt of a Store', async () => {
  const { store, call } = await served()
  const path = `/commands/${id}?entity=a`
  expect(await call(path)).toMatchObject({ status: 404, json: { code: 'ERR_NOT_FOUND' } })
  const body = { events: [{ fact: 'f' }], expect: -1 }
  expect(await call(path, { body })).toMatchObject({
    status: 201,
    headers: { location: '../events/0' },
  })
  const first = { position: 0, duplicate: true, versions: { a: 0 } }
  expect(await call(path, { body: { fact: 'other' } })).toMatchObject({ status: 200, json: first })
  expect(await call(path)).toMatchObject({ status: 200, json: first })
  expect((await call(`/commands/${id}`)).status).toBe(404)
  expect(
    (await store.execute(count, 'a', () => expect.unreachable(), { id })).receipt?.position,
  ).toBe(0)
})

test('the condition that a fold returns can be sent back as it is', async () => {
  const { store, call } = await served()
  const payload = '{"n":9007199254740993}'
  const body = `{"match":{"payload":${payload},"since":"2020-01-01","until":"2500-01-01"},"facts":["f"]}`
  const [{ end }] = objectsIn((await call('/folds', { body })).text)
  const decide = () =>
    call(`/commands/${crypto.randomUUID()}`, {
      body: `{"events":[{"entity":"a","fact":"f","payload":${payload}}],"unless":${JSON.stringify(end.unless)}}`,
    })
  await store.append({ entity: 'a', fact: 'f', payload: { n: 9007199254740992 } })
  expect([(await decide()).status, (await decide()).json.code]).toEqual([
    201,
    'ERR_CONDITION_FAILED',
  ])
})

test.each([
  ['/folds', {}, 'body'],
  ['/folds', { entity: 'a', match: {} }, 'entity'],
  ['/folds', { entity: 'a', facts: [] }, 'facts'],
  ['/folds', { entity: 'a', command: 'one' }, 'command'],
  ['/folds', { match: Array(70).fill({}), facts: [...Array(70).keys()].map(String) }, 'facts'],
  ['/queries', { filter: {} }, 'body.filter'],
  ['/queries', { match: { clock: { from: 'soon' } } }, 'clock.from'],
  ['/queries', { entity: 'a', orderBy: 'clock' }, 'orderBy'],
  ['/queries/latest', { entities: 'a' }, 'entities'],
  ['/subscriptions', { from: 'then' }, 'from'],
  ['/commands/one', { entity: 'a', fact: 'f' }, 'id'],
  [`/commands/${id}?entity=a`, { entity: 'b', fact: 'f' }, 'events[0].entity'],
])('POST %s refuses the body %#', async (path, body, argument) => {
  const { call } = await served()
  expect(await call(path, { body })).toMatchObject({
    status: 400,
    json: { code: 'ERR_INVALID_ARGUMENT', argument },
  })
})

test("a command cannot write to the store's own entities", async () => {
  const { call } = await served()
  expect((await call(`/commands/${id}?entity=$consumer/a`, { body: { fact: 'f' } })).status).toBe(
    403,
  )
})

test('a posted subscription announces missed events before the event that follows them', async () => {
  const { store, open } = await served()
  await store.append(eventsOf('a', 3))
  await store.retention.set({ name: 'last', match: { entity: 'a' }, maxCount: 1 })
  const got = collected((await open('/subscriptions', { body: {} })).body)
  const checkpoint = (await store.event(2))?.checkpoint
  await eventually(() =>
    expect(objectsIn(got())).toMatchObject([
      { missed: 2 },
      { position: 2 },
      { missed: 0, checkpoint, live: true },
    ]),
  )
})
