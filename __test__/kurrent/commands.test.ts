// `tetralog import --from` and `tetralog scavenge`.

import { once } from 'node:events'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Store, uuidFrom } from '../../index.js'
import { KurrentSource } from '../../src/cli/kurrent/source.js'
import { END } from '../../src/kurrent/messages/shared.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { certificate, eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { addressOf, bareClient, proposed } from './bare.js'
import { type Row, sourceWith } from './simulated-source.js'

vi.setConfig({ testTimeout: 120_000 })

const newDirectory = () => join(temporaryFolder(), 'data')
const importing = (directory: string, from: string) => [
  'import',
  directory,
  '--create',
  '--from',
  from,
]

async function contentOf(directory: string): Promise<string[]> {
  const store = await Store.open(directory, { readOnly: true })
  const events = await store
    .all()
    .toArray()
    .finally(() => store.close())
  return events.map(
    (one) =>
      `${one.version}@${one.entity} ${one.fact} ${one.id} ${one.occurredAt?.getTime()} ${one.text()} ${one.position}`,
  )
}

const HISTORY: Row[] = [
  ['$user-admin', 0],
  ['$projections-totals', 0, '$ProjectionUpdated'],
  ['a', 3, 'placed', 'twice'],
  ['$ce-a', 0, '$>'],
  ['$$a', 1, '$metadata', 'meta', '{"$tb":3,"$acl":{}}'],
  ['a', 4, 'paid', 'twice'],
  ['b', 0],
  ['b', END, '$streamDeleted'],
  ['$$b', 0, '$metadata'],
  ['a', 7, '$gap'],
]

test('an import keeps revisions and deletions, and says what it leaves out', async () => {
  const directory = newDirectory()
  const { code, stderr } = await tetralog(importing(directory, (await sourceWith(HISTORY)).address))
  expect(code).toBe(0)
  expect(stderr).toMatch(
    /^Projections .*: totals\n.* new ids: 4@a\n6 events are new, 1 was stored already, 6 revisions were scavenged/,
  )
  expect((await contentOf(directory))[0]).toBe(`3@a placed ${uuidFrom('twice')} 2 {} 3`)
  const client = bareClient((await served({ store: await openStore(directory) })).url)
  expect(await client.read('$all')).toEqual(['3@a', '1@$$a', '4@a', '0@b', `${END}@b`, '7@a'])
  expect([await client.append('a', [proposed()], { revision: 7 }), await client.read('b')]).toEqual(
    [8, 'stream-deleted'],
  )
})

test.each([false, true])(
  'an import keeps the revisions of streams that were scavenged whole (after an earlier one: %s)',
  async (isSecond) => {
    const { url, store, token } = await served({ store: await openStore(temporaryFolder()) })
    const [source, directory] = [bareClient(url), newDirectory()]
    const streams = ['truncated', 'deleted', 'aged', 'beyond']
    const add = () =>
      store.append(streams.map((entity) => ({ entity, fact: 'f', clock: new Date(0) })))
    await add()
    if (isSecond) await tetralog(importing(directory, addressOf(url)))
    await add()
    await add()
    await source.append('$$truncated', [proposed('$metadata', '{"$tb":3}')])
    await source.remove('Delete', 'deleted')
    await source.append('$$aged', [proposed('$metadata', '{"$maxAge":86400}')])
    for (const name of ['$$beyond', '$$unused'])
      await source.append(name, [proposed('$metadata', '{"$tb":5}')])
    await tetralog(['scavenge', url, '--yes', '--token', token])
    const { stderr } = await tetralog(importing(directory, addressOf(url)))
    expect(stderr).toMatch(/^\$tb is above .*: (beyond, unused|unused, beyond)$/m)
    expect(stderr).toContain('5 streams were compared with the source, and none differs')
    expect((await tetralog(importing(directory, addressOf(url)))).stderr).not.toContain('scavenged')

    const copy = bareClient((await served({ store: await openStore(directory) })).url)
    for (const client of [source, copy]) {
      for (const name of streams) {
        expect(await client.append(name, [proposed()], { revision: 2 })).toBe(3)
        expect(await client.read(name)).toEqual(name === 'beyond' ? [] : [`3@${name}`])
      }
      expect(await client.append('unused', [proposed()], { none: true })).toBe(0)
    }
  },
)

test('an import does not take an event that is appended meanwhile for a scavenged one', async () => {
  const { url, store } = await served()
  await bareClient(url).append('$$a', [proposed('$metadata', '{"$tb":5}')])
  const { readStream } = KurrentSource.prototype
  const asking = vi.spyOn(KurrentSource.prototype, 'readStream')
  onTestFinished(() => asking.mockRestore())
  asking.mockImplementationOnce(async function* (this: KurrentSource, ...given) {
    await store.append({ entity: 'a', fact: 'late' })
    yield* readStream.apply(this, given)
  })
  const directory = newDirectory()
  expect((await tetralog(importing(directory, addressOf(url)))).stderr).toContain('none differs')
  expect((await contentOf(directory)).at(-1)).toMatch(/^0@a late/)
})

test('an import that fails at any step gives the same store when it is run again', {
  tags: 'slow',
}, async () => {
  const source = await sourceWith(HISTORY)
  const whole = newDirectory()
  await tetralog(importing(whole, source.address))
  const expected = await contentOf(whole)

  const withGaps = newDirectory()
  const deleting = vi.spyOn(Store.prototype, 'delete').mockRejectedValueOnce(new Error('killed'))
  expect((await tetralog(importing(withGaps, source.address))).stderr).toContain('killed')
  deleting.mockRestore()
  expect((await tetralog(importing(withGaps, source.address))).code).toBe(0)
  expect(await contentOf(withGaps)).toEqual(expected)

  const inSteps = newDirectory()
  source.failsAfter = 4
  for (const code of [1, 1, 0])
    expect((await tetralog(importing(inSteps, source.address))).code).toBe(code)
  expect(await contentOf(inSteps)).toEqual(expected)
})

const namesIn = async (directory: string) =>
  (await contentOf(directory)).map((line) => line.split(' ')[0])

test('an import stops at what it cannot store, until --skip-refused leaves that out', async () => {
  const source = await sourceWith([['a', 0]])
  const directory = newDirectory()
  const store = await Store.open(directory, { maxPayloadBytes: 100 })
  onTestFinished(() => store.close())
  const { url, token } = await served({ store })
  const words = ['import', url, '--token', token, '--from', source.address]
  await tetralog(words)
  const refused: [Row, string][] = [
    [
      ['a', 0, 't', 'other'],
      'revision 0 of the stream "a" cannot be imported: the store has another',
    ],
    [
      ['b', 0, 't', 'large', ' '.repeat(101)],
      '"b" cannot be imported: the data of the event has 101',
    ],
    [['c', 2 ** 40], 'revisions before it are missing'],
  ]
  for (const [row, problem] of refused) {
    source.rows = [row]
    const { code, stderr } = await tetralog(words)
    expect([code, stderr]).toEqual([1, expect.stringContaining(problem)])
    expect(stderr).toContain('--skip-refused')
  }
  source.rows = [...refused.map(([row]) => row), ['b', 1]]
  const { code, stderr } = await tetralog([...words, '--skip-refused'])
  expect(code).toBe(0)
  expect(stderr).toContain(`left out: 0@a, ${2 ** 40}@c, 0@b\n1 event is new`)
  expect(stderr).toContain('"b": only the source shows 1 event, from revision 0')
  expect(await namesIn(directory)).toEqual(['0@a', '1@b'])
})

test('an import goes on after a repeated revision, and replaces names that the store does not take', async () => {
  const long = 'order-'.repeat(200)
  const source = await sourceWith([
    ['a', 0],
    ['a', 1],
    ['a', 0, 'again', 'again'],
    ['order-*', 0],
    ['$$order-*', 0, '$metadata'],
    [long, 0],
    ['a', 2, 't'.repeat(300)],
    ['a', 3, ''],
  ])
  const directory = newDirectory()
  const { code, stderr } = await tetralog(importing(directory, source.address))
  expect(code).toBe(0)
  expect(stderr).toContain(`does not show them: 0@a (id ${uuidFrom('again')})`)
  const renamed = /"order-\*" by "(order-\*~.{36})"/.exec(stderr)?.[1]
  expect(await namesIn(directory)).toEqual([
    ...['0@a', '1@a', `0@${renamed}`, `0@$$${renamed}`],
    ...[expect.stringMatching(/^0@order-order-.*~/), '2@a', '3@a'],
  ])
  expect(stderr).not.toContain('differ')
})

test('events that $all lacks are copied from their streams', async () => {
  const rows = ['middle', 'start', 'end'].flatMap((stream) =>
    [0, 1, 2].map((n): Row => [stream, n]),
  )
  const source = await sourceWith([...rows, ['unordered', 1], ['unordered', 0]])
  source.notInAll = ['1@middle', '0@start', '1@start', '1@end', '2@end']
  source.version = '23.10.1.0'
  const directory = newDirectory()
  const { stderr } = await tetralog(importing(directory, source.address))
  expect(stderr).toMatch(/^The source is older than 23.10.2/)
  expect(stderr).toContain('from their streams: middle, start, unordered, end\n')
  expect(stderr).toContain('4 streams were compared with the source, and none differs')
  expect(stderr).not.toContain('scavenged')
  expect((await namesIn(directory)).sort()).toEqual(
    source.rows.map(([stream, revision]) => `${revision}@${stream}`).sort(),
  )
})

test('an import ends with the streams that are not as at the source, on every run', {
  tags: 'slow',
}, async () => {
  const metadata = (stream: string, text: string): Row[] => [
    [stream, 0],
    [stream, 1],
    [`$$${stream}`, 0, '$metadata', stream, text],
  ]
  const equal = Array.from({ length: 40 }, (_, n) => `equal-${n}`)
  const source = await sourceWith([
    ...equal.flatMap((stream) => metadata(stream, '{"$maxCount":1}')),
    ...metadata('ignored', '{"$maxAge":3600.0}'),
    ...metadata('fewer', '{"$maxCount":1}'),
    ...metadata('more', "{'$maxCount':1}"),
    ...metadata('deleted', '{"$tb":9223372036854775807}'),
  ])
  source.hidden = [...equal, 'more'].map((stream) => `0@${stream}`)
  const words = importing(newDirectory(), source.address)
  for (const _ of [1, 2]) {
    const { code, stderr } = await tetralog(words)
    expect(code).toBe(1)
    expect(stderr.trimEnd().split('\n')).toEqual([
      'Metadata is malformed, and has no effect, for: ignored, more',
      expect.stringContaining('new'),
      expect.stringContaining('44 streams were compared with the source, and 3 differ'),
      '  "deleted": only the source shows 2 events, from revision 0; it exists only at the source',
      '  "fewer": only the source shows 1 event, from revision 0',
      '  "more": only this store shows 1 event, from revision 0',
    ])
  }
  const scavenge = async (...flags: string[]) =>
    (await tetralog(['scavenge', words[1] as string, ...flags])).stderr
  const reminder = expect.stringContaining('3 streams differed from the source')
  expect([await scavenge(), await scavenge('--yes'), await scavenge()]).toEqual([
    reminder,
    reminder,
    '',
  ])
})

test('an import finds the leader, and copies a follower only if it is told to', async () => {
  const leader = await sourceWith([0, 1].map((n): Row => ['a', n]))
  const follower = await sourceWith([['a', 0]])
  const run = (address: string) => tetralog(importing(newDirectory(), address))
  follower.leader = leader.port
  for (const query of ['', '&nodePreference=follower'])
    expect(await run(follower.address + query)).toMatchObject({ stderr: '2 events are new\n' })

  // The leader is known under an address at which it does not answer as one.
  const lost = await sourceWith([])
  follower.leader = lost.port
  lost.leader = follower.port
  const both = follower.address.replace('?', `,127.0.0.1:${leader.port}?`)
  expect(await run(both)).toMatchObject({ stderr: '2 events are new\n' })
  expect(await run(follower.address)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/cannot reach the source's leader.*nodePreference=follower/),
  })
  expect(await run(`${follower.address}&nodePreference=follower`)).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/may lag\n.*could not be listed.*\n1 event is new/),
  })
})

const CLOSING = '{"$acl":{"$r":"sales"}}'

test.each<[string, Row]>([
  ['a', ['$$a', 0, '$metadata', 'acl', CLOSING]],
  ['$settings', ['$settings', 0, 'settings', 'acl', '{"$userStreamAcl":{"$r":"sales"}}']],
  ['$policies', ['$policies', 0]],
])(
  'an import copies nothing from a source with access rules, until --ignore-acls: %s',
  async (name, rule) => {
    const source = await sourceWith([['a', 0], rule])
    const directory = newDirectory()
    await (await Store.open(directory)).close()
    const words = importing(directory, source.address)
    expect(await tetralog(words)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`: ${name}. Add --ignore-acls`),
    })
    expect(await namesIn(directory)).toEqual([])
    const { code, stderr } = await tetralog([...words, '--ignore-acls'])
    expect([code, stderr]).toEqual([0, expect.stringContaining('not enforced')])
    expect(await namesIn(directory)).toContain('0@a')
  },
)

test('an import accepts an ACL that was removed, and --follow stops at a new one', async () => {
  const { url, store } = await served()
  const [source, directory] = [bareClient(url), newDirectory()]
  for (const data of [CLOSING, '{}']) await source.append('$$a', [proposed('$metadata', data)])
  const { process: child, ended } = startCommand(
    [...importing(directory, addressOf(url)), '--follow'],
    120_000,
  )
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stderr as NodeJS.ReadableStream, 'data')
  await source.append('$$b', [proposed('$metadata', CLOSING)])
  await store.append({ entity: 'b', fact: 'secret' })
  expect(await ended).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(': b. Add --ignore-acls'),
  })
  expect(await namesIn(directory)).toEqual(['0@$$a', '1@$$a'])
  expect((await tetralog(importing(directory, addressOf(url)))).code).toBe(1)
})

test('an import names the settings that are in force at the source, and no earlier ones', async () => {
  const projection = (name: string, revision: number, state: object): Row => [
    `$projections-${name}`,
    revision,
    '$ProjectionUpdated',
    name + revision,
    JSON.stringify(state),
  ]
  const source = await sourceWith([
    ['$settings', 0, 'settings', 'acl', '{"$userStreamAcl":{"$r":"sales"}}'],
    projection('$by_category', 0, { query: 'last\r\n-' }),
    projection('$by_category', 1, { query: 'first\r\n-' }),
    projection('$stream_by_category', 0, { query: '-' }),
    projection('$by_event_type', 0, { enabled: true }),
    projection('$by_correlation_id', 0, { enabled: true }),
    projection('old', 0, {}),
    projection('old', 1, { deleted: true }),
    ['$connectors/sink', 0, '$conn-mngt-connector-created'],
  ])
  const { stderr } = await tetralog([...importing(newDirectory(), source.address), '--ignore-acls'])
  expect(stderr).toMatch(
    /^Default ACLs .*: \$settings\nA category .*: \$stream_by_category\nProjections .*: \$by_correlation_id\nConnectors .*: sink\n0 events/,
  )
})

test.skipIf(!hasOpenssl)(
  'an import checks the certificate, sends the password, and never shows it',
  async () => {
    const tls = certificate()
    const { port, store } = await served({ tls, tokens: tokensFile() })
    await store.append({ entity: 'a', fact: 'f' })
    const target = await served()
    const from = async (password: string, query: string) => {
      const { stderr } = await tetralog([
        'import',
        target.url,
        '--from',
        `kurrentdb://me:${password}@localhost:${port}${query}`,
      ])
      expect(stderr).not.toContain(password)
      return stderr
    }
    expect(await from(TOKENS.read, '')).toContain('SELF_SIGNED')
    expect(await from(TOKENS.read, '/path')).toContain('--from must be like')
    expect(await from('hush', '?tlsVerifyCert=false')).toContain('denies access')
    expect(await from(TOKENS.read, `?tlsCAFile=${tls.cert}`)).toBe('1 event is new\n')
  },
)

test('--follow outlives its source, and after a kill the import goes on', {
  tags: 'slow',
}, async () => {
  const first = await served({ host: '127.0.0.1' })
  const { store } = first
  const relay = await relayTo(first.port)
  const add = (count: number) =>
    store.append(
      Array.from({ length: count }, (_, n) => ({ entity: `s-${n % 7}`, fact: 'f', payload: n })),
    )
  const [directory, whole] = [newDirectory(), newDirectory()]
  const { process: child, ended } = startCommand(
    [...importing(directory, addressOf(relay.url)), '--follow'],
    120_000,
  )
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stderr as NodeJS.ReadableStream, 'data')
  await add(1)
  await eventually(async () => expect(await contentOf(directory)).toHaveLength(1))
  relay.target = (await served({ host: '127.0.0.1', store })).port
  await first.close()
  await add(1)
  await eventually(async () => expect(await contentOf(directory)).toHaveLength(2))
  for (let n = 0; n < 20; n++) await add(100)
  child.kill('SIGKILL')
  await ended
  for (const one of [directory, whole]) await tetralog(importing(one, addressOf(relay.url)))
  expect(await contentOf(directory)).toEqual(await contentOf(whole))
  expect(await contentOf(directory)).toHaveLength(2002)
})

test('a scavenge needs --yes and admin, and changes only $all', async () => {
  const { url, store, token } = await served({ store: await openStore(temporaryFolder()) })
  const client = bareClient(url)
  const streams = ['kept', 'deleted', 'gone', 'aged']
  for (const entity of streams)
    await store.append([
      { entity, fact: 'f', clock: new Date(0) },
      { entity, fact: 'f' },
    ])
  await client.remove('Delete', 'deleted')
  await client.remove('Tombstone', 'gone')
  await client.append('$$aged', [proposed('$metadata', '{"$maxAge":86400}')])
  const read = () => Promise.all(streams.map((name) => client.read(name)))
  const before = await read()
  const scavenge = async (...words: string[]) =>
    JSON.parse((await tetralog(['scavenge', url, ...words])).stdout)
  expect(await scavenge()).toEqual({ events: 5, streams: 3, dryRun: true })
  const compact = async () => (await tetralog(['compact', url, '--token', token])).stderr
  expect(await compact()).toMatch(/keep 5 events .*'tetralog scavenge'/)
  expect((await tetralog(['scavenge', url, '--yes'])).stderr).toContain('admin')
  expect(await scavenge('--yes', '--token', token)).toMatchObject({ events: 5, streams: 3 })
  expect(await store.deletions().toArray()).toMatchObject([
    { compacted: true },
    { compacted: true },
  ])
  expect([await read(), await store.query({ fact: 'f' }).count()]).toEqual([before, 3])
  expect(await scavenge()).toMatchObject({ events: 0, streams: 0 })
  expect(await compact()).toBe('')
  expect(await client.append('deleted', [proposed()], { revision: 1 })).toBe(2)
})

test('a scavenge truncates many streams with one deletion, and tells equal ids of two streams apart', async () => {
  const { url, store, token } = await served({ store: await openStore(temporaryFolder()) })
  const streams = Array.from({ length: 50 }, (_, n) => `cart-${n}`)
  const limited = (entity: string) => ({
    entity: `$$${entity}`,
    fact: '$metadata',
    payload: { $maxCount: 1 },
  })
  await store.append(
    streams.flatMap((entity, n) =>
      [0, 1].map((nth) => ({ entity, fact: 'f', id: uuidFrom(`${(n + nth) % 2}`) })),
    ),
  )
  await store.append([
    ...Array(300).fill({ entity: 'long', fact: 'f' }),
    ...Array(2).fill({ entity: 'short', fact: 'f' }),
    ...[...streams, 'long', 'short'].map(limited),
  ])
  const { stdout } = await tetralog(['scavenge', url, '--yes', '--token', token])
  expect(JSON.parse(stdout)).toMatchObject({ events: 350, streams: 52 })
  expect(await store.deletions().toArray()).toHaveLength(2)
  const left = await store.query({ fact: 'f' }).toArray()
  expect(left.map(({ version }) => version)).toEqual([...Array(50).fill(1), 299, 1])
})
