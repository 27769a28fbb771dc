// The option `integrity`, and the calls that take keys. The engine's tests forge every byte.
import { spawnSync } from 'node:child_process'
import { inspect } from 'node:util'
import { expect, test, vi } from 'vitest'
import { generateKey, type IntegrityOptions, Store, type StoreOptions } from '../../index.js'
import { forge, hashesOf, keys, secretFile, signer, verifier } from '../helpers/keys.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

const SMALL = { segmentMaxBytes: 1 << 20 }
const open = (folder: string, integrity?: IntegrityOptions, options?: StoreOptions) =>
  openStore(folder, { ...SMALL, integrity, ...options })

async function filled(integrity?: IntegrityOptions): Promise<string> {
  const folder = temporaryFolder()
  await using store = await open(folder, integrity)
  await store.append({ entity: 'account:1', fact: 'credited', payload: 'three hundred cents' })
  await store.append(eventsOf('other', 2))
  await store.meta.set('name', 1)
  return folder
}

test('only a protected store says so in its figures and reports', async () => {
  await using plain = await Store.memory()
  await using store = await Store.memory({ integrity: { keys } })
  for (const one of [plain, store]) await one.append(eventsOf('a', 2))
  expect(await plain.stats()).not.toHaveProperty('integrity')
  expect(await plain.verify()).not.toHaveProperty('authenticated')
  const keyIds = [expect.stringMatching(/^[\da-f]{16}$/)]
  expect((await store.stats()).integrity).toEqual({ from: 0, keyIds })
  expect(await store.verify()).toMatchObject({ ok: true, authenticated: 2 })
  await rejected(() => plain.compact({ rekey: true }), 'ERR_KEY', { reason: 'unprotected' })
})

test('a function is asked for the keys once, however many threads the store has', async () => {
  const ask = vi.fn(async () => keys)
  const store = await open(
    await filled({ keys: { file: secretFile(keys) } }),
    { keys: ask },
    { shared: true },
  )
  await store.serve({ host: '127.0.0.1', port: 0 })
  expect(store.appendSync(eventsOf('a', 1)).position).toBe(3)
  expect(ask).toHaveBeenCalledOnce()
})

test.each([{ shared: false }, { shared: true }])(
  'a missing, wrong or needless key changes no file, with shared: $shared',
  async (options) => {
    const [folder, plain, wrong] = [await filled({ keys }), await filled(), generateKey()]
    const before = [hashesOf(folder), hashesOf(plain)]
    const errors = [
      await rejected(() => open(folder, undefined, options), 'ERR_KEY', { reason: 'missing' }),
      await rejected(() => open(folder, { keys: wrong }, options), 'ERR_KEY', {
        reason: 'unknown',
      }),
      await rejected(() => open(plain, { keys }, options), 'ERR_KEY', { reason: 'unprotected' }),
      await rejected(() => Store.repair(folder), 'ERR_KEY', { reason: 'missing' }),
    ]
    expect([hashesOf(folder), hashesOf(plain)]).toEqual(before)
    for (const key of [keys, wrong]) expect(inspect(errors)).not.toContain(key)
  },
)

test('a malformed option is refused by its name, and no secret is quoted', async () => {
  const folder = await filled({ keys })
  const cases: [unknown, string][] = [
    [keys, ''],
    [{}, '.keys'],
    [{ keys: keys.slice(1) }, '.keys'],
    [{ keys: { env: 'TETRALOG_TEST_UNSET' } }, '.keys'],
    [{ keys: { file: secretFile(keys, folder) } }, '.keys'],
    [{ keys, legacy: keys }, '.legacy'],
    [{ keys, signer: verifier }, '.signer'],
    [{ keys, signer: signer.replace('shop', 'shoq') }, '.signer'],
    [{ keys, since: signer }, '.since'],
  ]
  for (const [given, name] of cases) {
    const opening = () => open(folder, given as IntegrityOptions)
    const shown = inspect(await rejectedArgument(opening, `options.integrity${name}`))
    for (const secret of [keys.slice(1, 20), signer.slice(-20)]) expect(shown).not.toContain(secret)
  }
  await rejectedArgument(() => Store.protect(folder, {} as never), 'options.keys')
  await rejectedArgument(() => Store.repair(folder, { legacy: true }), 'options.keys')
  const connecting = () => Store.connect('http://127.0.0.1:1', { integrity: { keys } } as never)
  await rejectedArgument(connecting, 'options.integrity')
})

test('a forged payload with right checksums is tampering, and a repair does not bless it', async () => {
  const folder = await filled({ keys })
  forge(folder, 'three hundred cents')
  const read = async () => {
    await using store = await open(folder, { keys })
    return await store.latest('account:1')
  }
  await rejected(read, 'ERR_CORRUPT', { damage: [expect.objectContaining({ tampered: true })] })
  expect((await Store.repair(folder, { keys })).lost.events).toBeGreaterThan(0)
  expect(await read()).toBeUndefined()
})

test('protect converts a store once, with or without its history', async () => {
  const folder = await filled()
  expect(await Store.protect(folder, { keys, history: false })).toEqual({ from: 3 })
  await rejected(() => open(folder, { keys }), 'ERR_KEY', { reason: 'unprotected' })
  const legacy = await open(folder, { keys, legacy: true })
  await legacy.append(eventsOf('new', 1))
  expect(await legacy.verify()).toMatchObject({ ok: true, events: 4, authenticated: 1 })
  await rejected(() => Store.protect(folder, { keys }), 'ERR_LOCKED')
  await legacy.close()
  const signal = AbortSignal.abort(new Error('stopped'))
  await expect(Store.protect(folder, { keys, signal })).rejects.toBe(signal.reason)
  expect(await Store.protect(folder, { keys })).toEqual({ from: 0 })
  await rejectedArgument(() => Store.protect(folder, { keys }), 'path')
  const store = await open(folder, { keys })
  expect([(await store.verify()).authenticated, await store.meta.get('name')]).toEqual([4, 1])
})

test('after a rekey through a shared store, the old key is neither needed nor accepted', async () => {
  const [folder, fresh] = [await filled({ keys }), generateKey()]
  const both = await open(folder, { keys: `${fresh}\n${keys}` }, { shared: true })
  await both.append(eventsOf('new', 1))
  const keyIds = async () => (await both.stats()).integrity?.keyIds.length
  await both.compact({ rekey: true, dryRun: true })
  expect(await keyIds()).toBe(2)
  await both.compact({ rekey: true })
  expect(await keyIds()).toBe(1)
  await both.close()
  await rejected(() => open(folder, { keys }), 'ERR_KEY', { reason: 'unknown' })
  const store = await open(folder, { keys: fresh })
  expect([(await store.verify()).authenticated, await store.meta.get('name')]).toEqual([4, 1])
})

test('a rekey is refused while the writer has another first key than its caller', async () => {
  const [folder, fresh] = [await filled({ keys }), generateKey()]
  await open(folder, { keys: `${keys} ${fresh}` }, { shared: true })
  const caller = await open(folder, { keys: `${fresh} ${keys}` }, { shared: true })
  await rejected(() => caller.compact({ rekey: true }), 'ERR_KEY', { reason: 'unknown' })
})

test.skipIf(!process.env.TETRALOG_PYTHON)('the reader in Python checks the same MACs', async () => {
  const folder = await filled({ keys })
  const store = await open(folder, { keys })
  await store.append([
    { entity: 'kept', fact: 'f', payload: 'three hundred cents' },
    ...eventsOf('gone', 3),
  ])
  await store.delete('gone')
  await store.compact()
  await store.close()
  const check = (...words: string[]) =>
    spawnSync(
      process.env.TETRALOG_PYTHON as string,
      ['scripts/check-format.py', ...words, folder],
      { encoding: 'utf8' },
    )
  const withKeys = `--keys=${secretFile(keys)}`
  expect(check(withKeys)).toMatchObject({ status: 0, stderr: '' })
  forge(folder, 'three hundred cents')
  expect(check(withKeys)).toMatchObject({ status: 1, stderr: expect.stringContaining('MAC') })
})
