// After a deletion and compact() nothing of what was deleted is in any file of the store.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { startCommand } from '../helpers/command.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'

/** Texts that only the events of the person have. */
const PERSON = {
  entity: 'customer:lovelace',
  fact: 'registered-lady',
  scope: 'london/mayfair',
  tag: 'countess',
  name: 'Ada King',
  letter: 'dear-mister-babbage',
  source: 'web-form-1843',
}
const TEXTS = Object.values(PERSON)

/** Gives the bytes of a file, or none if an open store has removed it since it was listed. */
function bytesOf(path: string): Buffer {
  try {
    return readFileSync(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return Buffer.alloc(0)
    throw error
  }
}

/** Gives the texts that are in a file below a directory, with the name of the file. */
function found(directory: string, texts: readonly string[] = TEXTS): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .flatMap(({ parentPath, name }) => {
      const bytes = bytesOf(join(parentPath, name))
      return texts.filter((text) => bytes.includes(text)).map((text) => `${name}: ${text}`)
    })
}

const letters = {
  name: 'letters',
  snapshotEvery: 1,
  initial: (): string[] => [],
  apply: (all: string[], { payload }: RecordedEvent) => [...all, JSON.stringify(payload)],
}

/** Appends the events of a person among those of others, over several files. */
async function fill(store: Store): Promise<void> {
  const { entity, fact, scope, tag, name, letter, source } = PERSON
  const other = (nth: number) => ({
    entity: `customer:${nth}`,
    fact: 'wrote',
    payload: { text: `${nth}`.padEnd(2000, 'x') },
  })
  for (let nth = 0; nth < 12; nth++) {
    await store.append([
      ...Array.from({ length: 100 }, (_, one) => other(nth * 100 + one)),
      { entity, fact, scope, tags: [tag], payload: { name, text: letter }, metadata: { source } },
    ])
  }
  await store.append({ entity: 'order:1', fact: 'placed', payload: { cents: 300, name } })
}

async function erase(store: Store): Promise<void> {
  expect(await store.delete(PERSON.entity)).toMatchObject({ events: 12, entities: 1 })
  expect(await store.redact({ entity: 'order:1' }, { members: ['name'] })).toMatchObject({
    events: 1,
  })
  expect((await store.compact()).events).toBe(13)
}

test('nothing is left of a person in the log, in snapshots and in what was set aside', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder, { segmentMaxBytes: 2 ** 20, durability: 'none' })
  await fill(store)
  await store.load(letters, PERSON.entity)
  await store.load(letters, [{ entity: { prefix: 'customer:' } }])
  await store.snapshots.save(PERSON.entity, { version: 3, state: { name: PERSON.name } })
  await store.meta.set(PERSON.name, PERSON.letter)
  await store.meta.set(PERSON.name, undefined)
  await store.meta.set('newest', PERSON.name)
  await store.meta.set('newest', 'nobody')
  for (const directory of ['torn', 'damaged']) {
    mkdirSync(join(folder, directory))
    writeFileSync(join(folder, directory, '1'), TEXTS.join())
  }
  await store.sync()
  expect(new Set(found(folder).map((text) => text.split(': ')[1]))).toEqual(new Set(TEXTS))

  await erase(store)
  expect(found(folder)).toEqual([])
  expect((await store.verify()).ok).toBe(true)
  expect((await store.latest('order:1'))?.payload).toEqual({ cents: 300 })
  expect(await store.query({ fact: 'wrote' }).count()).toBe(1200)
  const { version } = await store.append({ entity: PERSON.entity, fact: 'back' })
  expect(version).toBe(12)
  await store.close()
  const again = await openStore(folder)
  expect((await again.verify()).ok).toBe(true)
  expect(await again.stream(PERSON.entity).toArray()).toMatchObject([{ version: 12 }])
})

test('nothing is left of a person whose event a consumer handles for ever', {
  tags: 'slow',
  timeout: 30_000,
}, async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append({ entity: PERSON.entity, fact: 'registered' })
  await store.consume('mails', {}, () => new Promise(() => {}), { from: 'start' })
  const state = join(folder, 'state')
  while (!existsSync(state) || found(state).length === 0) await wait(50)
  await store.delete(PERSON.entity)
  await store.compact()
  expect(found(folder)).toEqual([])

  const { position } = await store.append({ entity: PERSON.entity, fact: 'back' })
  while ((await store.consumers.get('mails'))?.position !== position) await wait(50)
  await store.close()
  const again = await openStore(folder)
  const next = new Promise((resolve) => {
    void again.consume('mails', {}, ({ fact }) => resolve(fact), { from: 'start' })
  })
  expect(await next).toBe('back')
})

test('readers here and in other processes neither keep the files nor lose their place', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder, { segmentMaxBytes: 2 ** 20, durability: 'none' })
  await fill(store)
  const reader = await openStore(folder, { readOnly: true })
  const batches = reader.all().batches()[Symbol.asyncIterator]()
  const kept = (await batches.next()).value ?? []
  const { process: child, ended } = startCommand([
    'follow',
    folder,
    '--fact',
    'wrote',
    '--after',
    '1212',
  ])
  const followed = new Promise((resolve) => child.stdout?.once('data', resolve))
  await store.append({ entity: 'customer:1', fact: 'wrote', payload: { text: 'before' } })
  await followed

  await erase(store)
  expect(found(folder)).toEqual([])
  // Readers look once a second whether their files are still in their place.
  await wait(1100)
  const events = [...kept]
  for (let next = await batches.next(); !next.done; next = await batches.next()) {
    events.push(...next.value)
  }
  const others = events.filter(({ entity }) => entity !== PERSON.entity)
  expect(others).toHaveLength(1201)
  expect(events.find(({ entity }) => entity === PERSON.entity)?.payload).toMatchObject({
    name: PERSON.name,
  })
  expect(positions(await reader.stream('customer:1').toArray())).toHaveLength(2)
  expect(await reader.exists(PERSON.entity)).toBe(false)
  const after = new Promise((resolve) => child.stdout?.once('data', resolve))
  await store.append({ entity: 'customer:2', fact: 'wrote', payload: { text: 'after' } })
  expect(String(await after)).toContain('"after"')
  child.kill('SIGINT')
  expect((await ended).stderr).toBe('')
  expect(found(folder)).toEqual([])
})

test('the next backup to the same place has nothing of a person either', async () => {
  const folder = temporaryFolder()
  const [data, backup] = [join(folder, 'data'), join(folder, 'backup')]
  const store = await openStore(data, { segmentMaxBytes: 2 ** 20, durability: 'none' })
  await fill(store)
  await store.load(letters, PERSON.entity)
  await store.backup(backup)
  expect(found(backup)).not.toEqual([])
  await erase(store)
  await store.backup(backup)
  expect(found(folder)).toEqual([])
  const copy = await openStore(backup, { readOnly: true })
  expect((await copy.verify()).ok).toBe(true)
})
