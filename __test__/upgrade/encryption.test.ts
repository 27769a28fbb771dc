// Encrypted stores and their vaults between this release and c4ead1f1, which knows neither declarations nor bindings.
// @module-tag releases
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { atEnd } from '../helpers/cleanup.js'
import { erasure, keys, memoryVault, personal, register, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

vi.setConfig({ testTimeout: 60_000 })

const OLD = join(folderOf('c4ead1f1'), 'dist')
const nodeArguments = (code: string) => [
  '--input-type=module',
  '-e',
  `const { Store } = await import(${JSON.stringify(pathToFileURL(join(OLD, 'index.js')))})\n${code}`,
]

/** Runs code with `store` and `vault` in a process of the earlier release. Returns what the code returns. */
async function inOlder(folder: string, code: string, ring = keys): Promise<unknown> {
  const program = `
    const folder = ${JSON.stringify(folder)}
    const vault = await Store.open(folder + '/vault')
    const store = await Store.open(folder + '/store', { encryption: { keys: '${ring}', vault } })
    const append = (subject) => store.append({ entity: 'e', fact: 'f', payload: subject, encrypt: { subject } })
    console.log(JSON.stringify((await (async () => { ${code} })()) ?? null))
    await store.close()
    await vault.close()`
  return JSON.parse((await promisify(execFile)(process.execPath, nodeArguments(program))).stdout)
}

async function inNewer<T>(
  folder: string,
  work: (store: Store) => Promise<T>,
  ring = keys,
  name = 'vault',
) {
  await using vault = await openStore(join(folder, name))
  await using store = await openStore(join(folder, 'store'), {
    encryption: { keys: ring, vault, personal },
  } as never)
  return await work(store)
}

describe.runIf(isBuilt('c4ead1f1'))('beside the release c4ead1f1', () => {
  test('its store takes only its own vault, and it reads and rewraps what this release has added', async () => {
    const [folder, next] = [temporaryFolder(), generateKey()]
    await inOlder(
      folder,
      "await append('a'); await vault.backup(folder + '/older'); await append('b')",
    )
    for (const wrong of ['empty', 'older'])
      await expect(inNewer(folder, (store) => store.erase('b'), keys, wrong)).rejects.toMatchObject(
        { reason: 'vault' },
      )
    await inNewer(folder, (store) => register(store, 'c', 'ada'))

    const code =
      'await store.rewrap(); return (await store.all().toArray()).map(({ payload }) => payload)'
    expect(await inOlder(folder, code, `${next} ${keys}`)).toEqual([
      'a',
      'b',
      { email: 'ada', plan: 'free' },
    ])
    await expect(
      inNewer(folder, (store) => register(store, 'd', 'ada'), next),
    ).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })
  })

  test('its servers hold the store and the vault of a client that declares facts', async () => {
    allowWarnings('TETRALOG_DECLARATION')
    const code = `
      const serve = async () => (await Store.memory()).serve({ port: 0 })
      console.log(JSON.stringify([await serve(), await serve()]))`
    const child = spawn(process.execPath, nodeArguments(code), {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const exited = once(child, 'exit')
    atEnd(() => (child.kill('SIGKILL') ? exited : Promise.resolve()))
    const [line] = await once(createInterface(child.stdout), 'line')
    const [ofStore, ofVault] = JSON.parse(line)
    await using vault = await Store.connect(ofVault.url, { token: ofVault.token })
    const connect = (encryption: object) =>
      Store.connect(ofStore.url, { token: ofStore.token, encryption } as never)
    await using store = await connect({ keys, vault, personal })
    await register(store, 'a', 'ada')
    await expect(register(store, 'b', 'ada')).rejects.toMatchObject({
      code: 'ERR_CONDITION_FAILED',
    })
    await store.erase('a', { append: { entity: 'a', fact: 'erased' } })
    await register(store, 'b', 'ada')
    await using wrong = await connect({ keys, vault: await memoryVault() })
    await expect(wrong.append(secretOf('b'))).rejects.toMatchObject({ reason: 'vault' })
  })
})

describe.runIf(isBuilt('fc519dbe'))('beside the release fc519dbe', () => {
  test('a changed declaration survives a rollback to it, and its events are accounted for', async () => {
    allowWarnings('TETRALOG_DECLARATION', 'TETRALOG_STILL_READABLE')
    const folder = temporaryFolder()
    const older = { shipped: { subject: 'entity' } }
    const newer = { shipped: { subject: 'payload.customer', except: ['city'] } }
    const event = { entity: 'order', fact: 'shipped', payload: { customer: 'c', city: 'Hull' } }
    const inThis = async (facts: object, work: (store: Store) => Promise<unknown>) => {
      await using vault = await openStore(join(folder, 'vault'))
      const encryption = { keys, vault, personal: facts }
      await using store = await openStore(join(folder, 'store'), { encryption } as never)
      return await work(store)
    }
    await inThis(older, (store) => store.append(event))
    await inThis({}, (store) => store.stopEncrypting('shipped'))
    await inThis(newer, (store) => store.append(event))

    const program = `
      const { Store } = await import(${JSON.stringify(pathToFileURL(join(folderOf('fc519dbe'), 'dist/index.js')))})
      const vault = await Store.open(${JSON.stringify(join(folder, 'vault'))})
      const encryption = { keys: '${keys}', vault, personal: ${JSON.stringify(older)} }
      const store = await Store.open(${JSON.stringify(join(folder, 'store'))}, { encryption })
      await store.append(${JSON.stringify(event)})
      await store.close()
      await vault.close()`
    await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])

    await inThis({}, async (store) => {
      await store.append(event)
      const subjects = (await store.all().toArray()).map(({ subject }) => subject)
      expect(subjects).toEqual(['order', 'c', 'order', 'c'])
      const match = { fact: 'shipped', payload: { city: 'Hull' } }
      await expect(store.append([], { unless: { match } })).rejects.toThrow(/may miss/)
      expect(await store.erase('c')).toMatchObject({
        readableEvents: [{ position: 0 }, { position: 1, members: ['city'] }, { position: 2 }],
      })
    })
  })

  test.each([
    ['this release', Store],
    ['that release', undefined],
  ])(
    'a clear field that %s drops is usable until that release encrypts it',
    async (_, dropping) => {
      allowWarnings('TETRALOG_DECLARATION')
      const folder = temporaryFolder()
      const older: typeof Store = createRequire(import.meta.url)(
        join(folderOf('fc519dbe'), 'dist/index.js'),
      ).Store
      const match = { fact: 'shipped', payload: { city: 'Hull' } }
      const append = async (
        release: typeof Store,
        except: string[],
        payload: object,
        options = {},
      ) => {
        await using vault = await release.open(join(folder, 'vault'))
        const encryption = { keys, vault, personal: { shipped: { subject: 'entity', except } } }
        await using store = await release.open(join(folder, 'store'), { encryption } as never)
        return await store.append({ entity: 'order', fact: 'shipped', payload }, options)
      }
      const rolledBack = () => append(Store, ['city'], {}, { unless: { match } })
      await rolledBack()
      await append(dropping ?? older, [], { street: 'High Street' })
      expect(await rolledBack()).toMatchObject({ position: 2 })
      await append(Store, [], {})
      await append(older, [], match.payload)
      await expect(rolledBack()).rejects.toThrow(/may miss/)
    },
  )

  /** Runs `work` in the earlier release, and returns a function that erases in this one. */
  async function upgraded(facts: object, work: (open: Opener) => Promise<unknown>, more = {}) {
    const folder = temporaryFolder()
    const opener =
      (release: typeof Store, options: object): Opener =>
      async (isDeclared, use) => {
        await using vault = await release.open(join(folder, 'vault'))
        const encryption = isDeclared ? { keys, vault, personal: facts } : undefined
        const given = { encryption, ...more, ...options }
        await using store = await release.open(join(folder, 'store'), given as never)
        return await use(store)
      }
    const older = createRequire(import.meta.url)(join(folderOf('fc519dbe'), 'dist/index.js'))
    await work(opener(older.Store, {}))
    return (subject: string, options = {}, before?: (store: Store) => Promise<unknown>) =>
      opener(Store, options)(true, async (store) => {
        await before?.(store)
        return store.erase(subject)
      })
  }
  type Opener = <T>(isDeclared: boolean, use: (store: Store) => Promise<T>) => Promise<T>
  const shipped = (entity: string) => ({ entity, fact: 'shipped', payload: { customer: entity } })

  test('its erasure does not hide a saved state with expired plaintext', async () => {
    allowWarnings('TETRALOG_STILL_READABLE')
    const erase = await upgraded({ shipped: { subject: 'payload.customer' } }, async (open) => {
      await open(false, async (store) => {
        await store.append([shipped('a'), { entity: 'a', fact: 'visited' }])
        await store.snapshots.save('a', { name: 's', revision: 1, version: 1, state: 'Lane 1' })
        await store.retention.set({ name: 's', match: { entity: 'a' }, behindSnapshot: 's' })
        await store.compact()
      })
      await open(true, (store) =>
        store.append([shipped('a'), shipped('b')]).then(() => store.erase('b')),
      )
    })
    for (const keys of [1, 0]) expect(await erase('a')).toEqual(erasure(keys, 'savedStates'))
  })

  test('its deferred purges are a reason only until one purge has been made', async () => {
    allowWarnings('TETRALOG_BUCKET')
    const url = pathToFileURL(join(temporaryFolder(), 'bucket')).href
    const write = async (store: Store) => {
      await store.append([...'abcd'].map(shipped))
      await store.delete('c')
      await store.compact()
      await store.delete('d')
    }
    const erase = await upgraded({ shipped: { subject: 'entity' } }, (open) => open(true, write), {
      bucket: { url, deferPurge: true },
    })
    expect(await erase('a')).toEqual(erasure(1, 'bucket'))
    const purging = { bucket: { url, deferPurge: false } }
    expect(await erase('a', purging)).toEqual(erasure(0, 'bucket'))
    expect(await erase('a', purging, (store) => store.compact())).toEqual(erasure(0))
    expect(await erase('b')).toEqual(erasure(1))
  })

  test('a client of its server does not claim that an erasure is complete', async () => {
    const entry = JSON.stringify(pathToFileURL(join(folderOf('fc519dbe'), 'dist/index.js')))
    const code = `
      const { Store } = await import(${entry})
      console.log(JSON.stringify(await (await Store.memory()).serve({ port: 0 })))`
    const child = spawn(process.execPath, ['--input-type=module', '-e', code], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const exited = once(child, 'exit')
    atEnd(() => (child.kill('SIGKILL') ? exited : Promise.resolve()))
    const { url, token } = JSON.parse((await once(createInterface(child.stdout), 'line'))[0])
    const encryption = { keys, vault: await memoryVault(), personal }
    await using store = await Store.connect(url, { token, encryption } as never)
    await register(store, 'a', 'ada')
    expect(await store.erase('a')).toEqual(erasure(1, 'unchecked'))
  })
})
