// What the clients for Java and .NET rely on, and Node's does not: the messages around a read's events, the records of computed
// streams, and KurrentDB's rules for metadata.

import { expect, test } from 'vitest'
import { z } from 'zod'
import { Store } from '../../index.js'
import { inKurrentTerms } from '../../src/kurrent/errors.js'
import { END, propertyOf } from '../../src/kurrent/messages/shared.js'
import {
  AppendRequest,
  type KurrentReadOptions,
  ReadRequest,
  ReadResponse,
} from '../../src/kurrent/messages/streams.js'
import { basic, served } from '../server/servers.js'
import { fileWith, SECRET, signed } from '../server/signing.js'
import { bareClient, framed, proposed, STREAMS } from './bare.js'

const several = (count: number) => Array.from({ length: count }, () => proposed())
const metadata = (text: string) => [proposed('$metadata', text)]

/** Reads as those clients do. Gives `TYPE DATA` for an event, and the other messages as they are. */
async function read(
  client: ReturnType<typeof bareClient>,
  name: string,
  { from, ...options }: KurrentReadOptions & { from?: number } = {},
) {
  const stream = from === END ? { name, end: true as const } : { name, revision: from ?? 0 }
  const request = { stream, count: END, control: { compatibility: 1 }, ...options }
  const { messages } = await client.call(
    `${STREAMS}/Read`,
    framed(ReadRequest, { options: request }),
  )
  return messages.map(ReadResponse.decode).map(({ event, ...other }) => {
    if (event === undefined) return other
    const { event: record } = event
    return record ? `${propertyOf(record, 'type')} ${record.data ?? ''}` : 'unresolved'
  })
}

async function withClient() {
  const server = await served()
  return { ...server, client: bareClient(server.url) }
}

test('every read of a stream ends with its last revision', async () => {
  const { client } = await withClient()
  await client.append('a', several(3))
  const last = { lastRevision: 2 }
  expect(await read(client, 'a')).toEqual([...Array(3).fill('happened {}'), last])
  expect(await read(client, 'a', { count: 1 })).toEqual(['happened {}', last])
  expect(await read(client, 'a', { from: 0, backwards: true })).toEqual(['happened {}', last])
  expect(await read(client, 'a', { from: 3 })).toEqual([last])
  expect(await read(client, 'a', { count: 1, control: {} })).toEqual(['happened {}'])
  for (const name of ['b', '$$a', '$ce-b', '$et-b', '$category-b'])
    expect(await read(client, name)).toEqual([{ notFound: { stream: name } }])
})

test('a read that begins a page before a truncated stream names its first revision', async () => {
  const { client } = await withClient()
  await client.append('a', several(33))
  await client.append('$$a', metadata('{"$tb":32}'))
  const rest = ['happened {}', { lastRevision: 32 }]
  expect(await read(client, 'a')).toEqual([{ firstRevision: 32 }, ...rest])
  expect(await read(client, 'a', { from: 1 })).toEqual(rest)
  expect(await read(client, 'a', { from: END, backwards: true })).toEqual(rest)
})

test('computed streams and metastreams name the last revision that can be read, on every page', async () => {
  const { client } = await withClient()
  for (const stream of ['a-1', 'a-1', 'a-2']) await client.append(stream)
  await client.remove('Tombstone', 'a-2')
  for (const text of ['{}', '{}']) await client.append('$$a-1', metadata(text))
  const lasts = { '$ce-a': 2, '$et-happened': 2, '$category-a': 1, $streams: 1, '$$a-1': 1 }
  for (const [name, lastRevision] of Object.entries(lasts)) {
    expect((await read(client, name, { count: 1 })).at(-1)).toEqual({ lastRevision })
    expect(await read(client, name, { from: lastRevision + 1 })).toEqual([{ lastRevision }])
  }
  await client.remove('Delete', 'a-1')
  expect(await read(client, '$ce-a')).toEqual([{ lastRevision: 3 }])
})

test('a token with a scope gets the last revision of its own events', async () => {
  const { url, store } = await served({ jwt: { secret: fileWith(SECRET) } })
  await store.append(
    ['acme', 'acme', 'rival'].map((scope) => ({ entity: 'a-1', fact: 'f', scope })),
  )
  const token = signed({ tetralog: { right: 'read', scope: 'acme' } })
  const client = bareClient(url, { authorization: `Bearer ${token}` })
  expect(await read(client, 'a-1', { from: 2 })).toEqual([{ lastRevision: 1 }])
  expect(await read(client, '$ce-a', { from: 3 })).toEqual([{ lastRevision: 2 }])
})

test('a category points to the targets of stored links, and a malformed link is an ordinary event', async () => {
  const { client } = await withClient()
  await client.append('order-1', [proposed('placed')])
  await client.append(
    'to-1',
    ['0@order-1', '7@order-1', 'oops'].map((to) => proposed('$>', to)),
  )
  const events = async (name: string, resolveLinks: boolean) =>
    (await read(client, name, { resolveLinks })).slice(0, -1)
  for (const name of ['to-1', '$ce-to']) {
    expect(await events(name, true)).toEqual(['placed {}', 'unresolved', '$> oops'])
    expect(await events(name, false)).toEqual(['$> 0@order-1', '$> 7@order-1', '$> oops'])
  }
  expect(await read(client, '$et-$>')).toMatchObject([{ notFound: {} }])
})

test('$category- and $streams list each stream once, also one that is truncated or scavenged', async () => {
  const { client, store } = await withClient()
  for (const stream of ['a-1', 'a-2', 'a-3', 'a-4']) await client.append(stream, several(3))
  for (const name of ['$$a-2', '$$a-3']) await client.append(name, metadata('{"$maxCount":1}'))
  await store.delete('a-3', { upTo: 7 })
  await client.remove('Delete', 'a-4')
  const names = ['$@ a-1', '$@ a-2', '$@ a-3']
  const events = async (name: string, options = {}) =>
    (await read(client, name, options)).slice(0, -1)
  for (const resolveLinks of [false, true])
    expect(await events('$category-a', { resolveLinks })).toEqual(names)
  expect(await events('$category-a', { from: END, backwards: true })).toEqual(names.toReversed())
  expect(await events('$category-a', { from: 2, count: 1 })).toEqual(['$@ a-2'])
  expect(await events('$streams')).toEqual(['$> 0@a-1', '$> 0@a-2', '$> 0@a-3'])
})

test.each([
  ['{"$maxCount":1}', 1],
  [' {"$maxCount": 1, "$maxAge": 0, "$tb": -1, "$tmp": false, "own": [1.5, null]}', 1],
  ['{"$maxCount":3,"\\u0024maxCount":1,"$acl":{"$r":"a","$w":["b"]}}', 1],
  ['{"$tb":9223372036854775806}', 0],
  ['{"$maxCount":1.0}', 3],
  ['{"$maxCount":1e0}', 3],
  ['{"$maxCount":"1"}', 3],
  ['{"$maxCount":1,"$maxAge":null}', 3],
  ['{"$maxCount":1,"$maxAge":922337203686}', 3],
  ['{"$maxCount":1,"$cacheControl":0.5}', 3],
  ['{"$maxCount":1,"$tmp":1}', 3],
  ['{"$maxCount":1,"$acl":"$userStreamAcl"}', 3],
  ['{"$maxCount":1,"$acl":{"$r":null}}', 3],
  ['{"$maxCount":1,"$acl":{"read":"a"}}', 3],
  ['{"$tb":9223372036854776000}', 3],
  ['[{"$maxCount":1}]', 3],
])('the metadata %s leaves %i of 3 events', async (text, count) => {
  const { client } = await withClient()
  await client.append('a-1', several(3))
  await client.append('$$a-1', metadata(text))
  for (const name of ['a-1', '$ce-a']) expect(await client.read(name)).toHaveLength(count)
})

test('metadata that is not declared as JSON is ignored', async () => {
  const { client, store } = await withClient()
  await client.append('a', several(2))
  await store.append({ entity: '$$a', fact: '$metadata', payload: Buffer.from('{"$tb":1}') })
  expect(await client.read('a')).toHaveLength(2)
})

test.each([
  ['{"id":12345678901234567890,"$tb":0}', '{"id":12345678901234567890,"$tb":1}'],
  ['{"$maxAge":1.0,"own":1.0}', '{"own":1.0,"$tb":1}'],
])('the metadata %s ends a soft delete as %s', async (given, stored) => {
  const { client } = await withClient()
  await client.append('a')
  await client.remove('Delete', 'a')
  await client.append('$$a', metadata(given))
  await client.append('a')
  expect((await read(client, '$$a'))[0]).toBe(`$metadata ${stored}`)
  expect(await client.read('a')).toEqual(['1@a'])
})

test("a refused append is explained in KurrentDB's terms", async () => {
  const client = bareClient((await served()).url)
  const first = proposed()
  for (const [event, message] of [
    [proposed(''), /^The type of event 2 of the append is empty/],
    [proposed('t'.repeat(300)), /^The type of event 2 of the append has 300 bytes/],
    [proposed('t', '{}', 'x'), /^The id of event 2 of the append must be a UUID .* not 'x'\.$/],
    [first, /^The id of event 2 .* for the same stream/],
    [proposed('t', Buffer.alloc(17 << 20)), /^The data of event 2 .* --max-payload-bytes/],
  ] as const) {
    const options = { stream: 's', any: true } as const
    const body = framed(AppendRequest, { options }, { event: first }, { event })
    expect((await client.call(`${STREAMS}/Append`, body)).text).toMatch(message)
  }
  const store = await Store.memory({ schemas: { placed: z.object({ total: z.number() }) } })
  const error = await store
    .append([{ entity: 'a', fact: 'placed', payload: {} as never }])
    .catch((e) => e)
  await store.close()
  expect(inKurrentTerms(error)).toMatch(
    /^The member 'total' in the data of event 1 of the append does not fit the schema/,
  )
})

test.each([
  ['$$a', '{"$acl":{"$r":"sales"}}'],
  ['$$a', '{"$maxCount":1,"\\u0024acl":"$systemStreamAcl"}'],
  ['$settings', '{"$userStreamAcl":{"$r":"sales"}}'],
  ['$policies', '{"streamPolicies":{}}'],
])('a server with tokens refuses the access rule in %s: %s', async (stream, text) => {
  const { url, token, store } = await served({ anonymous: false, host: '127.0.0.1' })
  const client = bareClient(url, basic(token))
  expect(await client.append(stream, metadata(text))).toBe('INVALID_ARGUMENT')
  expect(await store.head()).toBe(-1)
})

test('an empty ACL is accepted, and a stream with a stored one can still be recreated', async () => {
  const { url, token, store } = await served({ anonymous: false, host: '127.0.0.1' })
  const client = bareClient(url, basic(token))
  expect(await client.append('$$a', metadata('{"$acl":{}}'))).toBe(0)
  await client.append('a')
  await client.remove('Delete', 'a')
  const payload = Buffer.from('{"$tb":9223372036854775807,"$acl":{"$r":"sales"}}')
  await store.append({ entity: '$$a', fact: '$metadata', payload, contentType: 'application/json' })
  expect(await client.append('a')).toBe(1)
  expect(await client.read('a')).toEqual(['1@a'])
})
