// Each kind of change to a declaration of personal data, with its rollback: filters are right or refused.
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import {
  DeclarationRecord,
  declarationRecord,
} from '../../src/personal/declaring/declaration-record.js'
import { KeyCache } from '../../src/personal/vault/key-cache.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { keys, memoryVault, releases } from '../helpers/encryption.js'
import {
  embeddedContextOf,
  openStore,
  positions,
  temporaryFolder,
  testOfWriter,
} from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings } from '../helpers/warnings.js'
import { eventually, TOKENS, tokensFile } from '../server/servers.js'

const fact = 'registered'
const declared = (more: object = {}) => ({ [fact]: { subject: 'entity', ...more } })
const [SECRET, CLEAR] = [declared(), declared({ except: ['handle'] })]
const SEARCHABLE = declared({ searchable: ['handle'] })
const match = { fact, payload: { handle: 'ada' } }
const ADA = { entity: 'user:1', ...match }
const OTHER = { entity: 'user:2', fact, payload: { name: 'Bob' } }
const MISSES = /may miss 'registered' events/
const FAILED = { code: 'ERR_CONDITION_FAILED' }
const counter = { initial: () => 0, apply: (count: number) => count + 1 }

async function expectRefusedEverywhere(store: Store): Promise<void> {
  const uses = [
    () => store.query(match).count(),
    () => store.query({ payload: match.payload }).first(),
    () => store.query(match).boundary(),
    () => store.append([], { unless: { match } }),
    () => store.load(counter, [match]),
    () => store.execute(counter, [match], () => []),
    () => store.project(counter, match),
    () => store.subscribe(match),
    () => store.consume('handler', match, () => {}, { from: 'start' }),
    () => store.consumers.create('pull', match, { from: 'start' }),
    () => store.retention.set({ name: 'rule', match, maxAgeMs: 1000 }),
    () => store.delete(match),
    () => store.redact(match, { dryRun: true }),
    () => store.export(join(temporaryFolder(), 'events.ndjson'), { match }),
  ]
  for (const use of uses) await expect((async () => use())(), String(use)).rejects.toThrow(MISSES)
}

describe('a field that was encrypted, and is clear now', () => {
  test('is refused in every filter, with or without keys or an index', async () => {
    const open = await releases()
    await (await open(SECRET)).append(ADA)
    const store = await open(CLEAR)
    await store.indexes.create({ name: 'handles', on: 'payload.handle' })
    await expectRefusedEverywhere(store)
    await expectRefusedEverywhere(await open())
  })

  test('is found by a query that misses no event', async () => {
    const open = await releases()
    await (await open(SECRET)).append(ADA)
    await (await open(CLEAR)).append({ ...ADA, entity: 'user:3' })
    for (const personal of [CLEAR, undefined]) {
      const store = await open(personal)
      expect(positions(await store.query(match).after(0).toArray())).toEqual([1])
      expect(await store.query({ ...match, entity: 'user:3' }).count()).toBe(1)
    }
  })

  test('is noticed behind any number of events without it, and after a rename', async () => {
    const open = await releases()
    await (await open(SECRET)).append([ADA, ...Array(1500).fill(OTHER)])
    const clear = await open(CLEAR)
    await expect(clear.query(match).count()).rejects.toThrow(MISSES)
    await expect(
      (async () => clear.subscribe(match)[Symbol.asyncIterator]().next())(),
    ).rejects.toThrow(/(may|would) miss/)
    await expectRefusedEverywhere(clear)
    const store = await open(declared({ except: ['nick'], formerly: { nick: 'handle' } }))
    expect(() => store.subscribe({ fact, payload: { nick: 'ada' } })).toThrow(MISSES)
  })

  test('is noticed if the older release encrypts it only after a rollback', async () => {
    const open = await releases()
    for (const personal of [SECRET, CLEAR]) await open(personal)
    const older = await open(SECRET)
    await older.append(ADA)
    expect(() => older.subscribe(match)).toThrow(MISSES)
    await expectRefusedEverywhere(await open(CLEAR))
  })

  test('can be filtered again once those events are gone, and the fact is declared afresh', async () => {
    const open = await releases()
    await (await open(SECRET)).append([ADA, OTHER])
    await (await open(CLEAR)).delete('user:1')
    await (await open()).stopEncrypting(fact)
    const store = await open(CLEAR)
    await store.append(ADA, { unless: { match } })
    await expect(store.append(ADA, { unless: { match } })).rejects.toMatchObject({
      code: 'ERR_CONDITION_FAILED',
    })
  })

  test('is refused after a deliberate change back', async () => {
    const open = await releases()
    await open(CLEAR)
    await (await open(SECRET)).append(ADA)
    await (await open()).stopEncrypting(fact)
    await expectRefusedEverywhere(await open(CLEAR))
  })

  test('is refused at the start if it was searchable, which leaves the older release working', async () => {
    const open = await releases()
    await (await open(SEARCHABLE)).append(ADA)
    await expect(open(CLEAR)).rejects.toThrow(/has 'handle', which is searchable so far/)
    expect(await (await open({})).query(match).count()).toBe(1)
    await open(SECRET)
    await expectRefusedEverywhere(await open(CLEAR))
  })
})

describe('a field that was clear', () => {
  test('is found by queries and deletions, if it was dropped from the events too', async () => {
    const open = await releases()
    await (await open(CLEAR)).append(ADA)
    const store = await open(SECRET)
    await store.append(OTHER)
    expect(await store.query(match).count()).toBe(1)
    expect(await store.delete(match)).toMatchObject({ events: 1 })
  })

  test('is refused in both releases once it is encrypted', async () => {
    const open = await releases()
    await (await open(CLEAR)).append(ADA)
    await (await open(SECRET)).append(ADA)
    for (const personal of [SECRET, CLEAR, undefined]) {
      const store = await open(personal)
      await expectRefusedEverywhere(store)
      expect(await store.query(match).asOf(0).count()).toBe(1)
    }
  })

  test('is refused in both releases once it is searchable', async () => {
    const open = await releases()
    await (await open(CLEAR)).append(ADA)
    const store = await open(SEARCHABLE)
    await store.append(ADA)
    await expect(store.query(match).count()).rejects.toThrow(/no entry in the blind index/)
    await expect((await open(CLEAR)).query(match).count()).rejects.toThrow(/cannot be searched/)
  })

  test('cannot be encrypted while a retention rule filters on it', async () => {
    const open = await releases()
    await (await open(CLEAR)).retention.set({ name: 'old', match, maxAgeMs: 3_600_000 })
    const RULE = /the retention rule 'old' filters on/
    await expect(open(SEARCHABLE)).rejects.toThrow(RULE)
    const store = await open(SECRET)
    await expect(store.append(ADA)).rejects.toThrow(RULE)
    await store.append(OTHER)
    await store.retention.delete('old')
    expect(await store.append(ADA)).toMatchObject({ count: 1 })
  })

  test('stays protected after a rollback, although no newer event has it', async () => {
    const open = await releases()
    await (await open(CLEAR)).append(ADA)
    await open(SECRET)
    const store = await open(CLEAR)
    await expect(store.append(ADA, { unless: { match } })).rejects.toThrow(MISSES)
    await store.append({ ...ADA, encrypt: { subject: ADA.entity, except: ['handle'] } })
    expect(Buffer.from((await store.event(1))?.bytes() ?? 'ada').includes('ada')).toBe(false)
    await expectRefusedEverywhere(store)
  })

  test('is refused after a rollback if it was renamed, and then encrypted under its new name', async () => {
    const open = await releases()
    await (await open(CLEAR)).append(ADA)
    await open(declared({ except: ['nick'], formerly: { nick: 'handle' } }))
    await (await open(SECRET)).append({ ...ADA, payload: { nick: 'ada' } })
    await expect((await open(CLEAR)).append([], { unless: { match } })).rejects.toThrow(MISSES)
  })
})

test('a new clear field can be used in conditions, also after a rollback', async () => {
  const open = await releases()
  await (await open(SECRET)).append(OTHER)
  await (await open(CLEAR)).append(ADA, { unless: { match } })
  await (await open(SECRET)).append(OTHER)
  await expect((await open(CLEAR)).append(ADA, { unless: { match } })).rejects.toMatchObject({
    code: 'ERR_CONDITION_FAILED',
  })
})

test('a new clear field of a fact with many events is checked in the background', async () => {
  const open = await releases()
  await (await open(SECRET)).append(Array(3000).fill(OTHER))
  const store = await open(CLEAR)
  const events = store.subscribe(match)[Symbol.asyncIterator]()
  await store.append(ADA)
  expect(await store.query(match).count()).toBe(1)
  expect((await events.next()).value).toMatchObject({ position: 3000 })
  expect(await store.load(counter, [match])).toMatchObject({ state: 1 })
})

test('a release that first starts after a rename finds the values under the new name', async () => {
  const open = await releases()
  const renamed = declared({ searchable: ['nick'], formerly: { nick: 'handle' } })
  await (await open(renamed)).append({ ...ADA, payload: { nick: 'ada' } })
  const older = await open(SEARCHABLE)
  await expect(older.append(OTHER, { unless: { match } })).rejects.toMatchObject(FAILED)
  await older.append({ ...ADA, entity: 'user:3', payload: { handle: 'bob' } })
  const found = (await open(renamed)).query({ fact, payload: { nick: ['ada', 'bob'] } })
  expect(await found.count()).toBe(2)
})

test('a searchable field that was never stored can become clear', async () => {
  const open = await releases()
  await (await open(SEARCHABLE)).append(OTHER)
  await (await open(CLEAR)).append(ADA, { unless: { match } })
  await expect((await open(CLEAR)).append(ADA, { unless: { match } })).rejects.toMatchObject(FAILED)
  await (await open(SEARCHABLE)).append(ADA)
  await expectRefusedEverywhere(await open(CLEAR))
})

describe('while a new clear field is being checked', () => {
  /** Holds the check back at the oldest event, which has a subject of its own. */
  async function checking(payload: object) {
    const open = await releases()
    const oldest = { entity: 'oldest', fact, payload }
    await (await open(SECRET)).append([oldest, ...Array(1500).fill(OTHER)])
    let finish = (): void => {}
    const held = new Promise<void>((resolve) => {
      finish = resolve
    })
    const { fetch } = KeyCache.prototype
    const spy = vi.spyOn(KeyCache.prototype, 'fetch').mockImplementation(async function (
      this: KeyCache,
      ...args
    ) {
      if ([...(args[0] as Iterable<string>)].includes('oldest')) await held
      return fetch.apply(this, args)
    })
    onTestFinished(() => {
      finish()
      spy.mockRestore()
    })
    return { store: await open(CLEAR), finish }
  }

  test('conditions, folds and rules wait, and appends keep their order', async () => {
    const { store, finish } = await checking({})
    const all = Promise.all([
      store.append(ADA, { unless: { match } }),
      store.append(OTHER),
      store.load(counter, [{ ...match, entity: 'nobody' }]),
      store.execute(counter, [{ fact, payload: { handle: 'bob' } }], () => OTHER),
      store.retention.set({ name: 'rule', match, maxAgeMs: 3_600_000 }),
    ])
    finish()
    const [first, second, loaded] = await all
    expect([first.lastPosition, second.lastPosition, loaded.state]).toEqual([1501, 1502, 0])
  })

  test('they are refused if an event turns out to have it encrypted', async () => {
    const { store, finish } = await checking(match.payload)
    const refused = [
      store.append(ADA, { unless: { match } }),
      store.load(counter, [match]),
      store.execute(counter, [match], () => ADA),
      store.retention.set({ name: 'rule', match, maxAgeMs: 3_600_000 }),
    ].map((call) => expect(call).rejects.toThrow(MISSES))
    finish()
    await Promise.all(refused)
    expect(await store.head()).toBe(1500)
  })

  test('a signal or close() ends the wait', async () => {
    const { store, finish } = await checking({})
    const stop = new AbortController()
    const aborted = [
      store.append(ADA, { unless: { match }, signal: stop.signal }),
      store.execute(counter, [match], () => ADA, { signal: stop.signal }),
    ].map((call) => expect(call).rejects.toThrow())
    stop.abort()
    await Promise.all(aborted)
    expect(await store.append(OTHER)).toMatchObject({ lastPosition: 1501 })
    const ended = [store.append(ADA, { unless: { match } }), store.load(counter, [match])].map(
      (call) => expect(call).rejects.toMatchObject({ code: 'ERR_CLOSED' }),
    )
    const closed = store.close()
    await Promise.all(ended)
    finish()
    await closed
  })
})

test('a check that fails is no finding, and only filters on the new field depend on it', async () => {
  allowWarnings('TASK_FAILING')
  const open = await releases()
  await (await open(SECRET)).append(OTHER)
  const failing = vi.spyOn(KeyCache.prototype, 'fetch').mockRejectedValue(new Error('No key.'))
  const store = await open(CLEAR)
  await expect(store.append(ADA, { unless: { match } })).rejects.toThrow(/cannot be used here yet/)
  await store.append([], { unless: { match: { fact: 'other' } } })
  failing.mockRestore()
  const later = await open(CLEAR)
  await later.subscribe(match).batches()[Symbol.asyncIterator]().next()
  expect(await later.append(ADA, { unless: { match } })).toMatchObject({ count: 1 })
})

test('a fact that is no longer encrypted is refused in filters until its envelopes are gone', async () => {
  const open = await releases()
  await (await open(SECRET)).append(ADA)
  const store = await open()
  await store.stopEncrypting(fact)
  await expect(store.query(match).count()).rejects.toThrow(MISSES)
  await expect(store.append(ADA, { unless: { match } })).rejects.toThrow(MISSES)
  const { id } = await store.delete('user:1')
  await store.stopEncrypting(fact)
  await store.undelete(id as string)
  await expect(store.append(ADA, { unless: { match } })).rejects.toThrow(MISSES)
  await store.delete('user:1')
  await store.compact()
  await store.stopEncrypting(fact)
  expect(await store.append(ADA, { unless: { match } })).toMatchObject({ count: 1 })
})

describe('encrypted values that the first check could not see', () => {
  const expectRefused = (store: Store, filter = match) =>
    expect((async () => store.append([], { unless: { match: filter } }))()).rejects.toThrow(MISSES)

  test('are noticed after an undeletion, and a rule that misses them is a problem', async () => {
    allowWarnings('TASK_FAILING')
    const open = await releases()
    const older = await open(SECRET)
    await older.append([ADA, OTHER])
    const [other, ada] = [await older.delete('user:2'), await older.delete('user:1')]
    const store = await open(CLEAR)
    await store.undelete(other.id as string)
    await store.append([], { unless: { match } })
    await store.retention.set({ name: 'rule', match, maxAgeMs: 1000 })
    await store.undelete(ada.id as string)
    await expectRefused(store)
    await expect
      .poll(async () => JSON.stringify(await store.problems()), { timeout: 20_000 })
      .toMatch(/retention rule 'rule'.*'handle' encrypted/)
  })

  test('are noticed after a redaction is undone', async () => {
    const open = await releases()
    const older = await open(SECRET)
    await older.append(ADA)
    const { id } = await older.redact('user:1')
    const store = await open(CLEAR)
    await store.append([], { unless: { match } })
    await store.undelete(id as string)
    await expectRefused(store)
  })

  testOfWriter.each([false, true])(
    'are noticed at the next opening if an undeletion is interrupted, with shared: %s',
    async (shared) => {
      const open = await releases()
      const older = await open(SECRET)
      await older.append(ADA)
      const { id } = await older.delete('user:1')
      const store = await open(CLEAR)
      const failing = vi.spyOn(DeclarationRecord.prototype, 'declare')
      onTestFinished(() => failing.mockRestore())
      failing.mockRejectedValue(new Error('Interrupted.'))
      await expect(store.undelete(id as string)).rejects.toThrow('Interrupted.')
      failing.mockRestore()
      await expectRefused(await open(CLEAR, { shared }))
    },
  )

  testOfWriter('are noticed if they are undeleted while the declaration is recorded', async () => {
    const [path, vault] = [temporaryFolder(), await memoryVault()]
    const older = await openStore(path, {
      encryption: { keys, vault, personal: SECRET },
    } as never)
    await older.append(ADA)
    const { id } = await older.delete('user:1')
    await older.close()
    const keyless = await openStore(path)
    const { url } = await keyless.serve({ host: '127.0.0.1', port: 0, tokens: tokensFile() })
    const { declare } = DeclarationRecord.prototype
    const late = vi.spyOn(DeclarationRecord.prototype, 'declare')
    onTestFinished(() => late.mockRestore())
    late.mockImplementationOnce(async function (this: DeclarationRecord, request) {
      await keyless.undelete(id as string)
      return declare.call(this, request)
    })
    const encryption = { keys, vault, vaultIsBackedUp: true, personal: CLEAR }
    await using client = await Store.connect(url, { token: TOKENS.admin, encryption } as never)
    await expectRefused(client)
  })

  testOfWriter('are noticed by another node if the undeleting node fails', async () => {
    shrinkTimeouts({ nodeGone: 300 })
    const [journal, vault] = [new MemoryJournal(), await memoryVault()]
    const open = (personal: object) =>
      Store.open(temporaryFolder(), {
        journal: journal.way(),
        encryption: { keys, vault, vaultIsBackedUp: true, personal },
      } as never)
    await using failing = await open(SECRET)
    await failing.append(ADA)
    const { id } = await failing.delete('user:1')
    await using survivor = await open(CLEAR)
    await failing.sync()
    vi.spyOn(declarationRecord(embeddedContextOf(failing)), 'declare').mockRejectedValue(
      new Error('Gone.'),
    )
    await expect(failing.undelete(id as string)).rejects.toThrow('Gone.')
    await failing.close()
    await eventually(() => expectRefused(survivor))
  })

  test.each(['before', 'after'])(
    'are noticed if they are imported %s the declaration',
    async (when) => {
      const [vault, file, path] = [
        await memoryVault(),
        join(temporaryFolder(), 'all.ndjson'),
        temporaryFolder(),
      ]
      const open = (folder: string, personal: object) =>
        openStore(folder, { encryption: { keys, vault, personal } } as never)
      const source = await open(temporaryFolder(), SECRET)
      await source.append(ADA)
      await source.export(file)
      let store = await open(path, when === 'before' ? {} : CLEAR)
      await store.import(file)
      if (when === 'before') {
        await store.close()
        store = await open(path, CLEAR)
      }
      await expectRefused(store)
    },
  )

  test('are not suspected after an undeletion that is refused, or restores other facts', async () => {
    const open = await releases()
    await (await open(SECRET)).append([OTHER, { entity: 'order:1', fact: 'placed' }])
    const { id } = await (await open(CLEAR)).delete('order:1')
    const keyless = await open()
    await expect(keyless.undelete(crypto.randomUUID())).rejects.toThrow()
    await keyless.undelete(id as string)
    expect(await keyless.append([], { unless: { match } })).toMatchObject({ count: 0 })
  })

  test('are noticed if formerly comes a release after the new name', async () => {
    const open = await releases()
    await (await open(SECRET)).append(ADA)
    await open(declared({ except: ['nick'] }))
    const store = await open(declared({ except: ['nick'], formerly: { nick: 'handle' } }))
    await expectRefused(store, { fact, payload: { nick: 'ada' } } as never)
  })
})

test('an older release cannot encrypt a new clear field that a consumer filters on', async () => {
  const open = await releases()
  await open(SECRET)
  await (await open(CLEAR)).consumers.create('pull', match, { from: 'start' })
  const older = await open(SECRET)
  await expect(older.append(ADA)).rejects.toThrow(/the consumer 'pull' filters on/)
  expect(await older.append(OTHER)).toMatchObject({ lastPosition: 0 })
})

test('stopEncrypting() changes nothing for a field that was added or renamed in the clear', async () => {
  const open = await releases()
  await (await open(SECRET)).append(OTHER)
  await (await open(CLEAR)).append(ADA)
  const nick = { fact, payload: { nick: 'ada' } }
  const renamed = await open(declared({ except: ['nick'], formerly: { nick: 'handle' } }))
  await renamed.append({ ...ADA, ...nick })
  const store = await open()
  await store.stopEncrypting(fact)
  for (const filter of [match, nick]) {
    expect(await store.query(filter).count()).toBe(2)
    await expect(store.append([], { unless: { match: filter } })).rejects.toMatchObject(FAILED)
  }
})

describe('a changed subject', () => {
  const [BY_ORDER, BY_CUSTOMER] = ['entity', 'payload.customer'].map((subject) => ({
    shipped: { subject },
  }))
  const shipped = (entity: string) => ({ entity, fact: 'shipped', payload: { customer: 'c' } })

  test('stays in force when the older release starts again, unless its event lacks that subject', async () => {
    const open = await releases()
    await (await open(BY_ORDER)).append(shipped('order:1'))
    await open(BY_CUSTOMER)
    const older = await open(BY_ORDER)
    await older.append([shipped('order:2'), { ...shipped('order:3'), payload: {} }])
    expect(await older.query({}).after(0).toArray()).toMatchObject([
      { subject: 'c' },
      { subject: 'order:3' },
    ])
    const job = await open({})
    await job.append(shipped('order:4'))
    expect((await job.event(3))?.subject).toBe('c')
    expect(await job.erase('c')).toMatchObject({ readableEvents: [{ position: 0 }] })
  })

  test('is looked for at both paths after a rollback, and changed back by stopEncrypting()', async () => {
    const open = await releases()
    await open(BY_CUSTOMER)
    await (await open(BY_ORDER)).append(shipped('order:1'))
    await open(BY_CUSTOMER)
    const job = await open({})
    expect(await job.erase('c')).toMatchObject({ readableEvents: [{ position: 0 }] })
    await job.stopEncrypting('shipped')
    await open(BY_CUSTOMER)
    const later = await open({})
    await later.append({ ...shipped('order:2'), payload: { customer: 'd' } })
    expect((await later.event(1))?.subject).toBe('d')
  })
})
