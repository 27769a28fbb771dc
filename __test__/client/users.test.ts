// One client, whose token function returns the tokens of different users, renews them, or fails.
import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished, test } from 'vitest'
import { type Client, connect, type Fold } from '../../src/client/index.js'
import { rejected } from '../helpers/refusals.js'
import { relayTo } from '../helpers/test-relay.js'
import { blocks } from '../server/documented.js'
import { served } from '../server/servers.js'
import { fileWith, SECRET, signed } from '../server/signing.js'
import { interceptFetch, loseResponse } from './fetches.js'

const count: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }
const noteOf = (user: string) => ({ entity: `${user}/note`, fact: 'written' })
const tokenOf = (sub: string, more?: object) =>
  signed({ sub, tetralog: { right: 'append', entity: `${sub}/*` }, ...more })

async function setUp() {
  const { store, port } = await served({ jwt: { secret: fileWith(SECRET) } })
  await store.append(['ada', 'ada', 'bob'].map(noteOf))
  const relay = await relayTo(port)
  const session = { asked: 0, token: (): unknown => tokenOf('ada') }
  const token = () => {
    session.asked++
    return session.token() as string
  }
  return { store, relay, session, client: connect(relay.url, { token }) }
}

function follow(client: Client, from = 0) {
  const subscription = client.subscribe({}, { from })
  onTestFinished(() => subscription.close())
  const events = subscription[Symbol.asyncIterator]()
  return async () => (await events.next()).value?.position
}

test('each call asks for a token once, and keeps it for all its requests', async () => {
  const { client, session } = await setUp()
  loseResponse('/events')
  const calls = [
    client.append(noteOf('ada')),
    client.append(noteOf('ada')),
    client.execute(count, 'ada/note', () => ({ fact: 'f' })),
  ]
  session.token = () => tokenOf('bob')
  expect((await client.query().toArray()).map(({ entity }) => entity)).toEqual(['bob/note'])
  expect(await Promise.all(calls)).toMatchObject([{ version: 2 }, { version: 3 }, { state: 5 }])
  expect(await follow(client)()).toBe(2)
  expect(session.asked).toBe(5)
})

test.each([
  ['another uti', { uti: 'new', rh: 'new' }, true],
  [
    'the same limits in other words',
    { tetralog: '{"entity":[{"prefix":"ada/"}],"right":"append"}' },
    true,
  ],
  ['other limits', { tetralog: { right: 'append', entity: ['ada/*', 'team/*'] } }, false],
  ['no limits', { tetralog: { right: 'append', all: true } }, false],
  ['another user', { sub: 'eve' }, false],
])('a command whose token is renewed with %s', async (_, claims, continues) => {
  const { client, session, store } = await setUp()
  interceptFetch((send, path, { headers }) => {
    if (path.startsWith('/commands') && session.asked === 1)
      Object(headers).authorization = `Bearer ${tokenOf('ada', { exp: 1 })}`
    return send()
  })
  const done = client.execute(count, 'ada/note', () => ({ fact: 'f' }))
  session.token = () => tokenOf('ada', claims)
  await (continues ? done : rejected(() => done, 'ERR_FORBIDDEN'))
  expect([session.asked, await store.head()]).toEqual([2, continues ? 3 : 2])
})

test('an append that waits for a token is not made in the name of the next user', async () => {
  const { client, session, store } = await setUp()
  await client.latest('ada/note')
  session.token = () => Promise.reject(new Error('signed out'))
  const done = client.append(noteOf('ada'))
  session.token = () => signed({ sub: 'bob' })
  await rejected(() => done, 'ERR_FORBIDDEN')
  expect(await store.head()).toBe(2)
})

test.each(['bob', 'ada'])(
  'a subscription ends at a call of the next user, who has the limits of %s',
  async (limits) => {
    const { client, session } = await setUp()
    const next = follow(client)
    expect(await next()).toBe(0)
    session.token = () => tokenOf(limits, { sub: 'bob' })
    await client.latest(`${limits}/note`)
    await rejected(next, 'ERR_FORBIDDEN')
  },
)

test('a subscription does not resume with other limits', async () => {
  const { client, session, relay } = await setUp()
  const next = follow(client, 1)
  expect(await next()).toBe(1)
  session.token = () => tokenOf('bob', { sub: 'ada' })
  relay.reset()
  await rejected(next, 'ERR_FORBIDDEN')
})

test("a backend's users share a client without ending each other's subscriptions", async () => {
  const { client, session, store } = await setUp()
  const user = new AsyncLocalStorage<string>()
  session.token = () => tokenOf(user.getStore() as string)
  const [ada, bob] = [follow(client, 1), follow(client)]
  const next = () => Promise.all([user.run('ada', ada), user.run('bob', bob)])
  expect(await next()).toEqual([1, 2])
  await store.append(['ada', 'bob'].map(noteOf))
  expect(await next()).toEqual([3, 4])
})

test.each([
  ['rejects', () => Promise.reject(new Error('offline'))],
  ['throws a TetralogError', () => connect([])],
  ['returns nothing', () => undefined],
  ['returns an error page', () => '<h1>Bad Gateway</h1>'],
  ['returns one word', () => 'Unauthorized'],
  ['returns a token that is refused', () => `${tokenOf('ada')}x`],
])('a subscription outlasts a token function that %s', async (_, fail) => {
  const { client, session, store, relay } = await setUp()
  let failures = 1
  session.token = () => (failures-- > 0 ? fail() : tokenOf('ada'))
  const next = follow(client, 1)
  expect(await next()).toBe(1)
  failures = 2
  relay.reset()
  await store.append(noteOf('ada'))
  expect([await next(), failures]).toEqual([3, -1])
})

test.each(['ada', 'bob'])(
  'a subscription waits after a call without a token, until %s signs in',
  async (user) => {
    const { client, session } = await setUp()
    const next = follow(client)
    expect(await next()).toBe(0)
    let failures = 3
    session.token = () => (failures-- > 0 ? '' : tokenOf(user))
    await rejected(() => client.latest('ada/note'), 'ERR_INVALID_ARGUMENT')
    const outcome = await next().catch(({ code }) => code)
    expect([outcome, failures]).toEqual([user === 'ada' ? 1 : 'ERR_FORBIDDEN', -1])
  },
)

test.each([
  [null, 'signed in'],
  [' ', 'signed in'],
  [{ token: 'secret' }, 'type object'],
  ['Bearer secret', "begins with 'Bearer'"],
  ['<!doctype html>\nsecret', 'HTML'],
  ['<p>secret</p>', 'HTML'],
  ['a secret', 'ASCII'],
])('the token %j is explained, and not quoted', async (token, advice) => {
  const { client, session } = await setUp()
  session.token = () => token
  const { message } = await rejected(() => client.latest('ada/note'), 'ERR_INVALID_ARGUMENT')
  expect(message).toContain(advice)
  expect(message).not.toContain('secret')
})

test("the guide's token function caches only a token", async () => {
  const source = /let cached.*(?=const client)/s.exec(blocks('guides/browser-client.md', 'js'))?.[0]
  const responses = [502, 401, 200].map((status) => new Response('t', { status }))
  const token = new Function('fetch', 'Date', `${source}; return token`)(
    async () => responses.shift(),
    { now: () => 0 },
  )
  await expect(token()).rejects.toThrow('502')
  expect([await token(), await token(), await token()]).toEqual(['', 't', 't'])
})
