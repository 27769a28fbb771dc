// Calls of a process that has not yet heard of a change to the declaration: filters are right or refused.
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type RecordedEvent, Store } from '../../index.js'
import { knownDeclarations } from '../../src/personal/hook.js'
import { contextOf } from '../../src/store.js'
import { keys, memoryVault } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { served } from '../server/servers.js'

const fact = 'registered'
const match = { fact, payload: { handle: 'ada' } }
const ADA = { entity: 'user:1', ...match }
const counter = { initial: () => 0, apply: (count: number) => count + 1 }
const REFUSED = /never match 'registered' events|may miss 'registered' events/

const READS: Record<string, (store: Store) => Promise<unknown>> = {
  toArray: (store) => store.query(match).toArray(),
  count: (store) => store.query(match).count(),
  first: (store) => store.query(match).first(),
  load: (store) => store.load(counter, [match]),
}

/** Keeps the writer's messages about the declaration from a store, until it looks for a newer one by itself. */
function withholdMessages(store: Store): () => void {
  const declarations = knownDeclarations(contextOf(store, 'test').session)
  const refresh = declarations.refresh.bind(declarations)
  const set = declarations.setHistory.bind(declarations)
  const setHistory = vi.spyOn(declarations, 'setHistory').mockImplementation(() => {})
  return () => {
    vi.spyOn(declarations, 'refresh').mockImplementation(() => {
      setHistory.mockImplementation(set)
      refresh()
      setHistory.mockImplementation(() => {})
    })
  }
}

async function changeBehindItsBack(options: object, change: (folder: string) => Promise<void>) {
  const folder = temporaryFolder()
  await (await openStore(folder, { shared: true })).append({ entity: 'e', fact: 'other' })
  const stale = await openStore(folder, options)
  const allowRefresh = withholdMessages(stale)
  await change(folder)
  allowRefresh()
  return stale
}

async function encrypt(folder: string) {
  const encryption = {
    keys,
    vault: await memoryVault(),
    personal: { [fact]: { subject: 'entity' } },
    clear: ['other'],
  }
  await (await openStore(folder, { shared: true, encryption } as never)).append(ADA)
}

const rename = (payload: object) => async (folder: string) => {
  const formerly = { [fact]: { name: 'handle' } }
  await (await openStore(folder, { shared: true, formerly } as never)).append({ ...ADA, payload })
}

describe.each([{ shared: true }, { readOnly: true }])('a store with %o', (options) => {
  test.each(Object.entries(READS))(
    'refuses %s if it would miss an encrypted value',
    async (_, read) => {
      await expect(read(await changeBehindItsBack(options, encrypt))).rejects.toThrow(REFUSED)
    },
  )

  test('repeats a read that has missed a renamed field', async () => {
    const stale = await changeBehindItsBack(options, rename({ name: 'ada' }))
    await expect(stale.query(match).count()).rejects.toMatchObject({
      code: 'ERR_ABORTED',
      retryable: true,
    })
    expect(await stale.query(match).count()).toBe(1)
  })

  const handles = {
    initial: () => '',
    apply: (_: string, { payload }: RecordedEvent) => (payload as typeof match.payload).handle,
  }
  test.each<[string, (store: Store) => Promise<unknown>]>([
    ['load', async (store) => (await store.load(handles, ADA.entity)).state],
    ['stream', (store) => store.stream(ADA.entity).reduce(handles.apply, '')],
    [
      'latest',
      async (store) => handles.apply('', (await store.latest(ADA.entity)) as RecordedEvent),
    ],
  ])('gives %s a renamed field under its former name', async (_, read) => {
    expect(await read(await changeBehindItsBack(options, rename({ name: 'ada' })))).toBe('ada')
  })

  test('answers a read that has missed nothing', async () => {
    const stale = await changeBehindItsBack(options, rename({ name: 'bob' }))
    expect(await stale.query(match).count()).toBe(0)
  })
})

test.each([{ shared: true }, { readOnly: true }])(
  'a subscription of a store with %o delivers an event that has the new name of a field',
  async (options) => {
    const folder = temporaryFolder()
    const writer = await openStore(folder, { shared: true })
    await writer.append(ADA)
    const stale = await openStore(folder, options)
    const events = stale.subscribe(match, { from: 'start' })[Symbol.asyncIterator]()
    expect((await events.next()).value).toMatchObject({ position: 0 })
    const next = events.next()
    withholdMessages(stale)()
    await rename({ name: 'ada' })(folder)
    await writer.append(ADA)
    expect((await next).value).toMatchObject({ position: 1 })
    await events.return?.()
  },
)

describe('a guest', () => {
  const shared = { shared: true }

  test('refuses a deletion that would miss an encrypted value', async () => {
    await expect((await changeBehindItsBack(shared, encrypt)).delete(match)).rejects.toThrow(
      REFUSED,
    )
  })

  test('refuses the condition of appendSync() if it would miss an encrypted value', async () => {
    const stale = await changeBehindItsBack(shared, encrypt)
    expect(() => stale.appendSync([], { unless: { match } })).toThrow(REFUSED)
  })

  test('checks the condition of appendSync() with the new name of a field', async () => {
    const stale = await changeBehindItsBack(shared, rename({ name: 'ada' }))
    expect(() => stale.appendSync(ADA, { unless: { match } })).toThrow(
      expect.objectContaining({ code: 'ERR_CONDITION_FAILED' }),
    )
  })

  test('stores no append whose condition lacks the new name of a field', async () => {
    const stale = await changeBehindItsBack(shared, rename({ name: 'ada' }))
    const appending = stale.append(ADA, { unless: { match } })
    knownDeclarations(contextOf(stale, 'test').session).refresh()
    await expect(appending).rejects.toMatchObject({ code: 'ERR_ABORTED', written: false })
    await expect(stale.append(ADA, { unless: { match } })).rejects.toMatchObject({
      code: 'ERR_CONDITION_FAILED',
    })
  })
})

test('a connected store refuses a read that began before it heard of the declaration', async () => {
  const folder = temporaryFolder()
  const { url } = await served({ store: await openStore(folder, { shared: true }) })
  const client = await Store.connect(url)
  onTestFinished(() => client.close())
  // The filters are rewritten now, and the read is sent with the first step.
  const events = client.query(match)[Symbol.asyncIterator]()
  await encrypt(folder)
  await expect(events.next()).rejects.toThrow(REFUSED)
})

test.each([{ shared: true }, { readOnly: true }])(
  'a server with %o sends no history that lacks an event with the new name of a field',
  async (options) => {
    const folder = temporaryFolder()
    await (await openStore(folder, { shared: true })).append(ADA)
    const stale = await openStore(folder, options)
    const client = await Store.connect((await served({ store: stale })).url)
    onTestFinished(() => client.close())
    const allowRefresh = withholdMessages(stale)
    await rename({ name: 'ada' })(folder)
    // The server sends the events with its answer only if its engine has caught up, and the range is short.
    expect(await stale.query({ fact }).count()).toBe(2)
    allowRefresh()
    expect(await client.load(counter, [match], { asOf: 1 })).toMatchObject({ state: 2 })
  },
)

test('a load of the past ignores a later event that has the new name of a field', async () => {
  const stale = await changeBehindItsBack({ readOnly: true }, rename({ name: 'ada' }))
  expect(await stale.load(counter, [match], { asOf: 0 })).toMatchObject({ state: 0 })
})

test.each([
  ['encrypted', encrypt],
  ['renamed', rename({ name: 'ada' })],
])('a command that is stored resolves, even if its field is then %s', async (_, change) => {
  const folder = temporaryFolder()
  await (await openStore(folder, { shared: true })).append({ entity: 'e', fact: 'other' })
  const store = await openStore(folder, { shared: true })
  const { queue } = contextOf(store, 'test')
  const append = queue.append.bind(queue)
  vi.spyOn(queue, 'append').mockImplementationOnce(async (...args) => {
    const receipt = await append(...args)
    const allowRefresh = withholdMessages(store)
    await change(folder)
    allowRefresh()
    return receipt
  })
  expect(await store.execute(counter, [match], () => ADA)).toMatchObject({ state: 1 })
})

test('a refused load or deletion names its own argument', async () => {
  const stale = await changeBehindItsBack({ shared: true }, encrypt)
  const other = await changeBehindItsBack({ shared: true }, encrypt)
  await expect(other.load(counter, [match])).rejects.toMatchObject({
    argument: 'over.payload.handle',
  })
  await expect(stale.delete(match)).rejects.toMatchObject({ argument: 'match.payload.handle' })
})
