// An erasure is complete only if nothing that the store has made still has the person.
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { filesWith } from '../cluster/nodes.js'
import { erasure, keys, registered, releases } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const personal = { registered: { subject: 'entity' } } as const
const ADDRESS = 'ada@example.org'

async function storeWithAda(path = temporaryFolder()) {
  const vaultPath = temporaryFolder()
  const vault = await openStore(vaultPath)
  const store = await openStore(path, { encryption: { keys, vault, personal } } as never)
  await store.append(registered('ada', ADDRESS))
  return { store, path, vaultPath }
}

function setAside(path: string, folder: string): string {
  mkdirSync(join(path, folder))
  writeFileSync(join(path, folder, '0001'), ADDRESS)
  return join(path, folder)
}

describe('a subject that never had a key', () => {
  test('is reported by its index at every call, unless that is allowed', async () => {
    const { store } = await storeWithAda()
    const erased = await store.erase(['ada', 'ada', 'Ada'])
    expect(erased).toEqual(erasure(1, 'unknownSubject'))
    expect(erased.reasons?.[0]?.message).toContain('no data for subjects[2], which')
    expect(await store.erase('Ada')).toEqual(erasure(0, 'unknownSubject'))
    expect(await store.erase('Ada', { allowUnknown: true })).toEqual(erasure(0))
    expect(await store.erase('ada')).toEqual(erasure(0))
  })

  test('stays known if an earlier call has found its plaintext', async () => {
    const open = await releases()
    await (await open()).append(registered('ada', ADDRESS))
    const store = await open(personal)
    expect(await store.erase('ada')).toMatchObject(erasure(0, 'readable'))
    await store.delete('ada')
    await store.compact()
    expect(await store.erase('ada')).toEqual(erasure(0))
  })
})

test('replaced values leave the state log, and deletions can still be undone', async () => {
  const { store, path } = await storeWithAda()
  await store.append({ entity: 'other', fact: 'noted' })
  const { id } = await store.delete('other')
  await store.meta.set('newest', ADDRESS)
  await store.meta.set('newest', 'nobody')
  expect(filesWith(path, ADDRESS)).not.toEqual([])
  expect(await store.erase('ada')).toMatchObject({ keys: 1 })
  expect(filesWith(path, ADDRESS)).toEqual([])
  expect(await store.undelete(id as string)).toMatchObject({ events: 1 })
})

test('the error message of a caller without keys is not saved if it may get personal facts', async () => {
  const open = await releases()
  await (await open(personal)).append([registered('ada', ADDRESS), { entity: 'e', fact: 'noted' }])
  const { consumers } = await open()
  for (const [position, fact, saved] of [
    [0, 'registered', expect.stringContaining('was not saved')],
    [1, 'noted', 'busy'],
  ] as const) {
    await consumers.create(fact, { fact }, { from: 'start' })
    const [{ lease } = { lease: '' }] = await consumers.receive(fact)
    await consumers.settle(fact, { park: [lease], error: 'busy' })
    await expect
      .poll(() => consumers.parked(fact).toArray())
      .toMatchObject([{ position, error: saved }])
  }
})

describe('files that were set aside', () => {
  test('are reported in damaged/, and stay until they are deleted', async () => {
    const { store, path } = await storeWithAda()
    await store.append({ entity: 'other', fact: 'noted' })
    await store.delete('other')
    await store.compact()
    const folder = setAside(path, 'damaged')
    expect(await store.erase('ada')).toEqual(erasure(1, 'setAside'))
    expect(existsSync(folder)).toBe(true)
    rmSync(folder, { recursive: true })
    expect(await store.erase('ada')).toEqual(erasure(0))
  })

  test('are reported in the vault', async () => {
    const { store, vaultPath } = await storeWithAda()
    setAside(vaultPath, 'torn')
    const erased = await store.erase('lost', { allowUnknown: true })
    expect(erased).toEqual(erasure(0, 'setAside'))
  })

  test.each([false, true])('are reported in torn/ if it may have plaintext: %s', async (may) => {
    const path = temporaryFolder()
    const before = await openStore(path)
    if (may) await before.append(registered('bob', 'bob@example.org'))
    await before.close()
    const { store } = await storeWithAda(path)
    setAside(path, 'torn')
    expect(await store.erase('ada')).toEqual(may ? erasure(1, 'setAside') : erasure(1))
  })
})
