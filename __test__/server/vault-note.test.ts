// Whether a store has encrypted events, and what `backup` and `verify` say about its vault.
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { newestEnvelopeBound } from '../../src/personal/declaring/envelope-bound.js'
import { contextOf } from '../../src/store.js'
import { twoNodes } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { encryptingStore, keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { temporaryFolder } from '../helpers/stores.js'
import { served, TOKENS, tokensFile } from './servers.js'

const SEGMENT_BYTES = 1 << 20
const WHOLE = secretOf('a')
const PARTLY = { ...WHOLE, payload: { a: 1, b: 2 }, encrypt: { subject: 'a', except: ['a'] } }
/** A payload may have the text of a content type. */
const PLAIN = { entity: 'plain', fact: 'f', payload: 'application/vnd.tetralog.encrypted' }
const NOTE = /^The store has encrypted events\..*vault and the master keys.*after the store/

const boundOf = (store: Store) => newestEnvelopeBound(contextOf(store, 'test'))

/** Appends events that fill several segments. */
async function fill(store: Store): Promise<void> {
  const large = { entity: 'large', fact: 'f', payload: new Uint8Array(SEGMENT_BYTES / 4) }
  for (let nth = 0; nth < 12; nth++) await store.append(large)
}

test.each([WHOLE, PARTLY])(
  'the bound is in the segment of the newest encrypted event',
  async (event) => {
    const { store, path } = await encryptingStore({ segmentMaxBytes: SEGMENT_BYTES })
    await using reader = await Store.open(path, { readOnly: true })
    await using client = await Store.connect((await served({ store, tokens: tokensFile() })).url, {
      token: TOKENS.read,
    })
    const bounds = () => Promise.all([store, reader, client].map(boundOf))
    await store.append(PLAIN)
    await fill(store)
    expect(await bounds()).toEqual([-1, -1, -1])
    const { position } = await store.append(event)
    expect(await bounds()).toEqual([position, position, position])
    await fill(store)
    await using fresh = await Store.open(path, { readOnly: true })
    for (const bound of [...(await bounds()), await boundOf(fresh)]) {
      expect(bound).toBeGreaterThanOrEqual(position)
      expect(bound).toBeLessThan(position + 4)
    }
  },
)

test('a node knows of the encrypted events of another', async () => {
  const { a, b } = await twoNodes({ encryption: { keys, vault: await memoryVault() } })
  expect(await boundOf(b.store)).toBe(-1)
  await a.store.append(WHOLE)
  await b.store.sync()
  expect(await boundOf(b.store)).toBe(0)
})

test
  .runIf(process.platform === 'linux')
  .each<[string, (store: Store, target: string) => Promise<unknown>]>([
    ['an incremental backup', (store, target) => store.backup(target)],
    ['a verification', (store) => store.verify()],
  ])('the log is not read again after %s', async (_, read) => {
  const { store, path } = await encryptingStore({ segmentMaxBytes: SEGMENT_BYTES })
  const target = temporaryFolder()
  await fill(store)
  await store.backup(target)
  await store.close()
  await using reader = await Store.open(path, { readOnly: true })
  await read(reader, target)
  const bytesRead = () => Number(/rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))?.[1])
  const before = bytesRead()
  expect(await boundOf(reader)).toBe(-1)
  expect(bytesRead() - before).toBeLessThan(SEGMENT_BYTES)
})

test('backup and verify mention the vault if, and only if, there are encrypted events', async () => {
  const { store, path } = await encryptingStore({ segmentMaxBytes: SEGMENT_BYTES })
  const { url } = await served({ store, tokens: tokensFile() })

  const target = temporaryFolder()
  const commands = [
    ['backup', path, target],
    ['verify', path],
    ['verify', target],
    ['verify', url, '--token', TOKENS.read],
  ]
  async function expectNotes(note: RegExp): Promise<void> {
    for (const command of commands) {
      for (const output of ['--table', '--json']) {
        const { code, stdout, stderr } = await tetralog([...command, output])
        expect([command, code, stderr]).toEqual([command, 0, expect.stringMatching(note)])
        expect(stdout).not.toContain('vault')
      }
    }
  }
  await store.append(PLAIN)
  await expectNotes(/^$/)
  await store.append(WHOLE)
  await fill(store)
  await expectNotes(NOTE)
  expect((await tetralog(['verify', path, '--entity', 'e'])).stderr).toContain('vault')
  expect((await tetralog(['verify', path, '--entity', 'plain'])).stderr).toBe('')
})
