// Erasures that wait at the same time share one compaction of the vault, and each still gets its own outcome.
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { filesWith } from '../cluster/nodes.js'
import { messagesOf } from '../helpers/channels.js'
import { stores } from '../helpers/cleanup.js'
import { keys } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const PEOPLE = Array.from({ length: 20 }, (_, n) => `person:${n}`)

const joined = (entity: string) => ({ entity, fact: 'joined', payload: { name: 'Ada' } })

async function withPeople() {
  const folder = temporaryFolder()
  const vault = await Store.open(folder)
  stores.add(vault)
  const store = await openStore(temporaryFolder(), {
    encryption: { keys, vault, personal: { joined: { subject: 'entity' } } },
  } as never)
  await store.append(PEOPLE.map(joined))
  const wrapped = (await vault.latest(PEOPLE)).map((event) => Buffer.from(event?.bytes() ?? []))
  const isInFiles = (nth: number) => filesWith(folder, wrapped[nth] as Buffer).length > 0
  return { store, isInFiles }
}

test('many erasures at once compact the vault at most twice, and each key is gone when its call resolves', async () => {
  const { store, isInFiles } = await withPeople()
  expect(isInFiles(0)).toBe(true)
  const compactions = messagesOf('tracing:tetralog:compaction:start')
  const results = await Promise.all(
    PEOPLE.map(async (subject, nth) => ({
      ...(await store.erase(subject)),
      isLeft: isInFiles(nth),
    })),
  )
  expect(results).toEqual(PEOPLE.map(() => ({ keys: 1, complete: true, isLeft: false })))
  expect([1, 2]).toContain(compactions.length)
})

test('a mistake in one erasure of a round fails no other, and a repeat finds no key', async () => {
  const { store, isInFiles } = await withPeople()
  const outcomes = await Promise.allSettled([
    store.erase('person:0'),
    store.erase('person:1', { append: { entity: 'person:1' } as never }),
    store.erase('person:2'),
    store.erase('person:2'),
    store.erase([]),
  ])
  expect(outcomes).toMatchObject([
    { value: { keys: 1, complete: true } },
    { reason: { code: 'ERR_INVALID_ARGUMENT' } },
    { value: { keys: 1, complete: true } },
    { value: { keys: 0, complete: true } },
    { value: { keys: 0, complete: true } },
  ])
  expect([0, 1, 2].map(isInFiles)).toEqual([false, true, false])
})

test('an erasure follows the appends before it, and closing waits for all', async () => {
  const { store, isInFiles } = await withPeople()
  const calls = [
    store.erase('person:0'),
    store.append(joined('ada')),
    store.erase('ada'),
    store.erase('person:1'),
  ]
  await store.close()
  expect(await Promise.all(calls)).toMatchObject([
    { keys: 1 },
    { count: 1 },
    { keys: 1 },
    { keys: 1 },
  ])
  expect([0, 1].map(isInFiles)).toEqual([false, false])
  await expect(store.erase('person:2')).rejects.toMatchObject({ code: 'ERR_CLOSED' })
})
