// A vault must be as durable as its store.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { atEnd } from '../helpers/cleanup.js'
import { keys } from '../helpers/encryption.js'
import { temporaryFolder } from '../helpers/stores.js'

const OPTIONS = {
  'on disk': () => ({}),
  'in a bucket': () => ({ bucket: { url: pathToFileURL(temporaryFolder()) } }),
  'in a journal': () => ({ journal: new MemoryJournal().way() }),
}
type Place = 'in memory' | keyof typeof OPTIONS

async function opened(place: Place, more: object = {}, path = temporaryFolder()): Promise<Store> {
  const store = await (place === 'in memory'
    ? Store.memory(more)
    : Store.open(path, { ...OPTIONS[place](), ...more }))
  atEnd(() => store.close())
  return store
}

async function clientOf(store: Store, more: object = {}): Promise<Store> {
  const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
  const client = await Store.connect(url, { token, ...more })
  atEnd(() => client.close())
  return client
}

const REFUSED = [
  ['on disk', 'in memory', /is in memory.*Store\.open.*vaultIsBackedUp: true/],
  ['in a bucket', 'on disk', /has no bucket or journal.*vaultIsBackedUp: true/],
  ['in a journal', 'on disk', /has no bucket or journal/],
] as const

test.each(REFUSED)(
  'a store %s refuses a vault %s before it is created, unless that is backed up',
  async (place, ofVault, message) => {
    const [path, vault] = [join(temporaryFolder(), 'store'), await opened(ofVault)]
    await expect(opened(place, { encryption: { keys, vault } }, path)).rejects.toThrow(message)
    expect(existsSync(path)).toBe(false)
    await opened(place, { encryption: { keys, vault, vaultIsBackedUp: true } })
  },
)

test.each(REFUSED)(
  'the client of a store %s refuses the client of a vault %s',
  { tags: 'slow' },
  async (place, ofVault, message) => {
    const encryption = { keys, vault: await clientOf(await opened(ofVault)) }
    await expect(clientOf(await opened(place), { encryption })).rejects.toThrow(message)
  },
)

test.each([
  ['in a bucket', 'in a journal'],
  ['in a journal', 'in a bucket'],
] as const)('a store %s accepts a vault %s', async (place, ofVault) => {
  const encryption = { keys, vault: await opened(ofVault) }
  expect(await (await opened(place, { encryption })).head()).toBe(-1)
})

test('a vault in memory is accepted for a served store in memory, and for reading', async () => {
  const [path, encryption] = [temporaryFolder(), { keys, vault: await opened('in memory') }]
  expect(await (await clientOf(await opened('in memory'), { encryption })).head()).toBe(-1)
  await opened('on disk', {}, path)
  expect(await (await opened('on disk', { encryption, readOnly: true }, path)).head()).toBe(-1)
})
