// An append that was packed under one declaration of personal data, and reaches the engine under the next.

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type NewEvent, Store } from '../../index.js'
import { overloaded } from '../../src/core/errors/errors.js'
import { DECLARE_PERSONAL } from '../../src/personal/declaring/calls.js'
import { DeclarationRecord } from '../../src/personal/declaring/declaration-record.js'
import { knownDeclarations } from '../../src/personal/hook.js'
import { KeyCache } from '../../src/personal/vault/key-cache.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { gate, nodeOf } from '../cluster/nodes.js'
import { keys, memoryVault } from '../helpers/encryption.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { bearer } from './servers.js'

vi.setConfig({ testTimeout: 90_000 })

const MISSES = /may miss/
const match = { fact: 'shipped', payload: { city: 'Hull' } }
const late = { entity: 'late', ...match }
const withoutCity = { entity: 'late', fact: 'shipped', payload: { street: 'Lane 1' } }
const plain = (entity: string) => ({ entity, fact: 'noted' })

/** Holds back the appends for the subject `late`, which wait for its key after they have been packed. */
function holdLate() {
  const [reached, held, { provide }] = [gate(), gate(), KeyCache.prototype]
  const spy = vi.spyOn(KeyCache.prototype, 'provide').mockImplementation(async function (
    this: KeyCache,
    subjects,
  ) {
    if (subjects.includes('late')) {
      reached.resolve()
      await held.promise
    }
    return provide.call(this, subjects)
  })
  onTestFinished(() => {
    held.resolve()
    spy.mockRestore()
  })
  return { reached: reached.promise, release: held.resolve }
}

async function optionsOfReleases() {
  const vault = await memoryVault()
  const options = (...except: string[]) => ({
    encryption: {
      keys,
      vault,
      vaultIsBackedUp: true,
      personal: { shipped: { subject: 'entity', except } } as never,
    },
  })
  return [options(), options('city')] as const
}

function closing(store: Store): Store {
  onTestFinished(() => store.close())
  return store
}

/** Each opens the old release, which encrypts `city`, and returns a function that opens the new one. */
const MODES: Record<string, () => Promise<{ old: Store; deploy(): Promise<Store> }>> = {
  async embedded() {
    const [before, after] = await optionsOfReleases()
    const old = await openStore(temporaryFolder(), before)
    const { url, token } = await old.serve({ port: 0 })
    return { old, deploy: () => Store.connect(url, { token, ...after }).then(closing) }
  },
  async shared() {
    const [[before, after], path] = [await optionsOfReleases(), temporaryFolder()]
    await openStore(path, { shared: true })
    const old = await openStore(path, { shared: true, ...before })
    return { old, deploy: () => openStore(path, { shared: true, ...after }) }
  },
  async connected() {
    const [before, after] = await optionsOfReleases()
    const { url, token } = await (await memoryStore()).serve({ port: 0 })
    const old = closing(await Store.connect(url, { token, ...before }))
    return { old, deploy: () => Store.connect(url, { token, ...after }).then(closing) }
  },
  async nodes() {
    const [[before, after], journal] = [await optionsOfReleases(), new MemoryJournal()]
    const { store: old } = await nodeOf(journal, before)
    return { old, deploy: async () => (await nodeOf(journal, after)).store }
  },
}

describe.each(Object.entries(MODES))('%s', (_, begin) => {
  /** Makes calls in the old release, which take effect only after the new one has checked the stored events. */
  async function acrossDeployment<T>(calls: (old: Store) => Promise<T>) {
    const { old, deploy } = await begin()
    const key = holdLate()
    const calling = calls(old)
    await key.reached
    const next = await deploy()
    await next.append([], { unless: { match } })
    key.release()
    const result = await calling
    await next.sync()
    return { old, next, result }
  }

  test('no filter misses the append, and later appends stay behind it', async () => {
    const { next, result } = await acrossDeployment((old) =>
      Promise.all([
        old.append(plain('before')),
        old.append(late),
        old.append(plain('after'), { expect: { late: 0 } }),
        old.append(Array<NewEvent>(5000).fill(withoutCity)),
        old.append(plain('last')),
      ]),
    )
    await expect(next.append(plain('unique'), { unless: { match } })).rejects.toThrow(MISSES)
    await expect(next.query(match).count()).rejects.toThrow(MISSES)
    expect(result.map(({ position }) => position)).toEqual([0, 1, 2, 3, 5003])
    expect(await next.all().count()).toBe(5004)
  })

  test('an append without the field leaves its filters working', async () => {
    const { next } = await acrossDeployment((old) => old.append(withoutCity))
    expect(await next.append(plain('unique'), { unless: { match } })).toMatchObject({ position: 1 })
    expect(await next.query(match).count()).toBe(0)
  })

  test('no filter misses the append of a deletion', async () => {
    const { next } = await acrossDeployment(async (old) => {
      await old.append(plain('gone'))
      return old.delete('gone', { append: late })
    })
    await expect(next.append([], { unless: { match } })).rejects.toThrow(MISSES)
    expect(await next.all().toArray()).toMatchObject([{ entity: 'late' }])
  })

  test('a condition that was packed before the field was first encrypted is refused', async () => {
    const { old, deploy } = await begin()
    const next = await deploy()
    const key = holdLate()
    const refused = expect(next.append(withoutCity, { unless: { match } })).rejects.toThrow(MISSES)
    await key.reached
    await old.sync()
    await old.append({ ...late, entity: 'early' })
    key.release()
    await refused
  })

  test('the append is rejected if the store cannot record what it hides', async () => {
    // A node's own check of the new field may meet the refusal too.
    allowWarnings('TASK_FAILING')
    const { old, deploy } = await begin()
    const key = holdLate()
    const refused = expect(old.append(late)).rejects.toMatchObject({ code: 'ERR_OVERLOADED' })
    const later = old.append(plain('after'))
    await key.reached
    await deploy()
    const { writer } = contextOf(old, 'append')
    const call = writer.call.bind(writer)
    vi.spyOn(writer, 'call').mockImplementation((declared, ...rest) =>
      declared === DECLARE_PERSONAL
        ? Promise.reject(overloaded('Busy.', 1))
        : call(declared, ...rest),
    )
    key.release()
    await refused
    expect(await later).toMatchObject({ position: 0 })
  })
})

test('a closing store resends its appends, and filters over HTTP do not miss them', async () => {
  const [before, after] = await optionsOfReleases()
  const path = temporaryFolder()
  const old = await openStore(path, before)
  const key = holdLate()
  const appending = old.append(late)
  await key.reached
  const serving = await old.serve({ port: 0 })
  await (await Store.connect(serving.url, { token: serving.token, ...after })).close()
  const closed = old.close()
  key.release()
  expect(await appending).toMatchObject({ position: 0 })
  await closed
  const { url, token } = await (await openStore(path)).serve({ port: 0 })
  const response = await fetch(`${url}/events`, {
    method: 'POST',
    headers: bearer(token),
    body: JSON.stringify({ events: [plain('unique')], unless: { match } }),
  })
  expect(await response.text()).toMatch(MISSES)
})

test('a new clear field is unchecked from the commit of its version on', async () => {
  const [before, after] = await optionsOfReleases()
  const store = await openStore(temporaryFolder(), before)
  const { url, token } = await store.serve({ port: 0 })
  const { declare } = DeclarationRecord.prototype
  let unchecked: unknown
  const spy = vi.spyOn(DeclarationRecord.prototype, 'declare').mockImplementation(async function (
    this: DeclarationRecord,
    request,
  ) {
    const isVersion = 'shipped' in request.facts
    // The new release has read the stored events by now.
    if (isVersion) await store.append(late)
    const declarations = knownDeclarations(contextOf(store, 'append').queue)
    const stop = declarations.watch(() => {
      if (isVersion) unchecked ??= declarations.history.unchecked
    })
    await declare.call(this, request).finally(stop)
  })
  onTestFinished(() => spy.mockRestore())
  await using next = await Store.connect(url, { token, ...after })
  expect(unchecked).toEqual([['shipped', 'city']])
  await expect(next.append([], { unless: { match } })).rejects.toThrow(MISSES)
})

test('appends that wait to be resent can be aborted, and appendSync() cannot overtake them', async () => {
  const { old, deploy } = await (MODES.embedded as (typeof MODES)[string])()
  const [key, recording, held, aborter] = [holdLate(), gate(), gate(), new AbortController()]
  const appending = old.append(late)
  const aborted = old.append(plain('aborted'), { signal: aborter.signal })
  await key.reached
  await deploy()
  const { writer } = contextOf(old, 'append')
  const call = writer.call.bind(writer)
  vi.spyOn(writer, 'call').mockImplementation(async (declared, ...rest) => {
    if (declared === DECLARE_PERSONAL) {
      recording.resolve()
      await held.promise
    }
    return call(declared, ...rest)
  })
  onTestFinished(() => held.resolve())
  key.release()
  await recording.promise
  aborter.abort()
  await expect(aborted).rejects.toMatchObject({ code: 'ERR_ABORTED', written: false })
  expect(() => old.appendSync(plain('sync'))).toThrow('cannot overtake')
  const later = [old.append(plain('later')), old.append(Array<NewEvent>(5000).fill(plain('large')))]
  const synced = old.sync()
  held.resolve()
  await synced
  const receipts = await Promise.all([appending, ...later])
  expect(receipts.map(({ position }) => position)).toEqual([0, 1, 2])
  expect(old.appendSync(plain('sync'))).toMatchObject({ position: 5002 })
})
