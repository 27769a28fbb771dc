// What a caller without keys sees of the errors that a store with encryption has saved.
import { expect, test } from 'vitest'
import { PermanentError, type RecordedEvent } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { revealed, savedMessage } from '../../src/consumers/encrypted-errors.js'
import { dataKeys } from '../../src/personal/hook.js'
import { contextOf } from '../../src/store.js'
import { tetralog } from '../helpers/command.js'
import { encryptingStore, keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { openStore } from '../helpers/stores.js'
import { served } from '../server/servers.js'
import { connected } from './processes.js'

const ADA = 'ada@example.org'
const OPTIONS = { from: 'start', onParked() {} } as const
const handler = ({ fact, payload }: RecordedEvent) => {
  throw new PermanentError(fact === 'job' ? 'No paper.' : `${payload}`)
}

const SETUPS = {
  async writer() {
    const { store } = await encryptingStore()
    const { url, token } = await store.serve({ port: 0 })
    return { url, token, store }
  },
  async owner() {
    const server = await served()
    const encryption = { keys, vault: await memoryVault() }
    return { ...server, store: await connected(server.url, { token: server.token, encryption }) }
  },
}

test.each(Object.entries(SETUPS))(
  'a message that used nobody is shown until an erasure, if the %s has the keys',
  async (_, setUp) => {
    const { store, url, token } = await setUp()
    await store.append([{ entity: 'a', fact: 'job' }, secretOf('ada', ADA)])
    await (await store.consume('jobs', { fact: 'job' }, handler, OPTIONS)).upTo()
    await (await store.consume('all', {}, handler, OPTIONS)).upTo()
    const keyless = await connected(url, { token })
    const quoting = async (text: string) =>
      [
        await keyless.consumers.list().toArray(),
        await keyless.consumers.parked('all').toArray(),
        await keyless.problems(),
        await connect(url, { token }).consumers.parked('all').toArray(),
      ].map((shown) => JSON.stringify(shown).includes(text))
    expect(await quoting('No paper.')).toEqual([true, true, true, true])
    expect(await quoting(ADA)).toEqual([false, false, false, false])
    await store.erase('ada')
    expect(await quoting('No paper.')).toEqual([false, false, false, false])
  },
)

test('problems() with the keys shows such a message of a closed consumer in a shared directory', async () => {
  const { store } = await encryptingStore({ shared: true })
  await store.append([{ entity: 'a', fact: 'job' }, secretOf('ada', ADA)])
  for (const fact of ['job', secretOf('ada').fact]) {
    const consumer = await store.consume(`of-${fact}`, { fact }, handler, OPTIONS)
    await consumer.upTo()
    await consumer.close()
  }
  const errors = async () =>
    (await store.problems())
      .filter(({ code }) => code === 'DEAD_LETTERS')
      .map(({ message }) => message)
  const saying = (...texts: string[]) => texts.map((text) => expect.stringContaining(text))
  expect(await errors()).toEqual(saying('is encrypted', 'No paper.'))
  await store.erase('ada')
  expect((await errors())[1]).toContain('was erased')
})

test.each([
  ['a program that writes a shared directory', false],
  ['a program that has joined a writer without keys', true],
])(
  '%s reveals the message of a closed consumer to HTTP and commands',
  { tags: 'slow' },
  async (_, joins) => {
    const { store: first, path, open } = await encryptingStore({ shared: true })
    if (joins) await first.close()
    const keyless = joins ? await openStore(path, { shared: true }) : undefined
    const store = joins ? await open() : first
    await store.append([{ entity: 'a', fact: 'job' }, secretOf('ada', ADA)])
    const consumer = await store.consume('all', {}, handler, OPTIONS)
    await consumer.upTo()
    await consumer.close()
    const { url, token } = await (keyless ?? store).serve({ port: 0 })
    const shown = async () => [
      JSON.stringify(await connect(url, { token }).consumers.parked('all').toArray()),
      (await tetralog(['consumers', path, 'all'])).stdout,
    ]
    for (const text of await shown()) {
      expect(text).toContain('No paper.')
      expect(text).not.toContain(ADA)
    }
    await (joins ? store.close() : store.erase('ada'))
    for (const text of await shown()) expect(text).not.toContain('No paper.')
  },
)

test('a message that may be personal is not revealed if it is marked afterwards', async () => {
  const { store } = await encryptingStore()
  await store.append(secretOf('ada', ADA))
  const own = dataKeys(contextOf(store, 'stats').session)
  if (own === undefined) return expect.unreachable()
  const attempt = { keys: own, erasedUpTo: own.erasedUpTo, use: 'anybody' } as const
  const saved = await savedMessage(attempt, undefined, ADA)
  expect(saved).toMatch(/is encrypted/)
  const given = [saved, `${saved} impersonal`]
  expect(await revealed(own, given)).toEqual(given)
})
