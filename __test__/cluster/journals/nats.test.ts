import { type JetStreamManager, jetstreamManager } from '@nats-io/jetstream'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { natsJournal } from '../../../src/cluster/journals/nats.js'
import {
  hasNats,
  type Nats,
  PASSWORD,
  type Server,
  startNats,
  USER,
} from '../../helpers/journal-servers.js'
import { hasOpenssl } from '../../helpers/openssl.js'
import { temporaryFolder } from '../../helpers/stores.js'
import { allowWarnings, warningsOf } from '../../helpers/warnings.js'
import { certificateFor } from './certificate.js'
import {
  contract,
  expectRefusal,
  fill,
  hash,
  itemOf,
  kept,
  NOTHING,
  newName,
  numbers,
  putNext,
} from './contract.js'

allowWarnings('JOURNAL_UNSAFE')

test.each<[unknown, string]>([
  ['nats://u:secret@h', 'settings'],
  [{ name: 'a' }, 'settings.servers'],
  [{ name: 'a', servers: [] }, 'settings.servers'],
  [{ name: 'a', servers: '' }, 'settings.servers'],
  [{ name: 'a', servers: ['h', 4222] }, 'settings.servers'],
  [{ name: 'a', servers: 'ws://u:secret@h' }, 'settings.servers'],
  [{ name: 'a', servers: 'nats://u:secret%@h' }, 'settings.servers'],
  [{ name: 'a.>', servers: 'h' }, 'settings.name'],
  [{ name: 'a', servers: 'h', options: 'secret' }, 'settings.options'],
])('the settings %j are refused', (settings, argument) => {
  expectRefusal(() => natsJournal(settings as never), argument)
})

describe.skipIf(!hasNats)('a journal in NATS (needs nats-server)', () => {
  let nats: Nats
  beforeAll(async () => {
    nats = await startNats()
  }, 90_000)
  afterAll(() => nats?.stop(), 60_000)

  const open = (name: string, password = PASSWORD) =>
    kept(natsJournal({ servers: nats.servers.map((url) => url.replace(PASSWORD, password)), name }))
  const server = () => nats.nodes[0] as Server

  async function managing(work: (manager: JetStreamManager) => Promise<unknown>) {
    const client = await nats.connect()
    await jetstreamManager(client)
      .then(work)
      .finally(() => client.close())
  }

  contract({
    open,
    server,
    empty: (name) => managing(({ streams }) => streams.purge(`tetralog-${name}`)),
    remove: (name) => managing(({ streams }) => streams.delete(`tetralog-${name}`)),
  })

  test('attempts to reach a frozen server leave no socket', async () => {
    const sockets = () =>
      process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length
    await vi.waitFor(() => expect(sockets()).toBe(0), 20_000)
    const journal = open(newName())
    server().freeze()
    onTestFinished(() => server().thaw())
    const call = expect(journal.last()).rejects.toThrow()
    await vi.waitFor(() => expect(sockets()).toBeGreaterThan(0), 20_000)
    await journal.close()
    await call
    await vi.waitFor(() => expect(sockets()).toBe(0), 20_000)
  })

  test('a stray message is an item like any other', async () => {
    const name = newName()
    const journal = await fill(open(name), 1)
    await managing((manager) => manager.jetstream().publish(`tetralog.${name}.items`))
    expect(await putNext(journal, 2)).toBe(false)
    expect(await journal.read(1)).toEqual([{ n: 2, item: Buffer.alloc(0) }])
    expect(await journal.put(3, itemOf(3), hash(NOTHING))).toBe(true)
    expect(await numbers(journal)).toEqual([1, 2, 3])
  })

  test('a stream that loses items is warned of, once', async () => {
    const name = newName()
    const config = { name: `tetralog-${name}`, subjects: [`tetralog.${name}.items`], max_age: 1e12 }
    await managing(({ streams }) => streams.add(config))
    const warnings = await warningsOf('JOURNAL_UNSAFE', async () =>
      (await fill(open(name), 1)).last(),
    )
    expect(warnings.filter((text) => !text.includes('sync_interval'))).toEqual([
      expect.stringContaining('max_age'),
    ])
  })

  test.skipIf(!hasOpenssl).each([
    ['IP:127.0.0.1', true],
    ['DNS:localhost', false],
  ])('at an IP address, a certificate for %s is accepted: %s', async (names, isAccepted) => {
    const { cert, key } = certificateFor(names, temporaryFolder())
    const secure = await startNats({
      config: `tls { cert_file: "${cert}", key_file: "${key}" }\nallow_non_tls: true`,
    })
    onTestFinished(() => secure.stop(), 60_000)
    const servers = secure.servers.map((url) => url.replace('nats:', 'tls:'))
    const last = kept(
      natsJournal({ servers, name: newName(), options: { tls: { caFile: cert } } }),
    ).last()
    if (isAccepted) expect(await last).toBe(0)
    else await expect(last).rejects.toThrow('127.0.0.1 is not in the cert')
  })

  test('a dead server is passed over, options reach the client, and tls:// takes no plain server', async () => {
    const dead = await startNats()
    await dead.stop()
    const servers = [...dead.nodes, server()].map(({ port }) => `127.0.0.1:${port}`)
    const options = { user: USER, pass: PASSWORD }
    expect(await kept(natsJournal({ servers, name: newName(), options })).last()).toBe(0)
    const secure = kept(natsJournal({ servers: `tls://${servers[1]}`, name: newName(), options }))
    await expect(secure.last()).rejects.toThrow('tls')
  })
})
