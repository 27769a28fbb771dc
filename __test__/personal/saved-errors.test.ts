// An error may quote a subject other than that of its event.
import { AsyncLocalStorage } from 'node:async_hooks'
import { reactor } from '@event-driven-io/emmett'
import { describe, expect, test, vi } from 'vitest'
import { PermanentError, type RecordedEvent, type Store } from '../../index.js'
import { emmettStore } from '../../src/emmett/index.js'
import { filesWith } from '../cluster/nodes.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, nextWarning, warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { counting, memoryDatabase } from '../sql/databases.js'

const FAILED = 'TETRALOG_HANDLER_FAILED'
allowWarnings(FAILED)

const ADA = 'ada@example.org'
const JOB = { entity: 'job', fact: 'f' }
const errorOf = async (store: Store) => (await store.consumers.list().first())?.error
const fail = () => {
  throw new PermanentError(ADA)
}

/** Each runs one attempt at the job, and saves its error. */
const RUNNERS: Record<string, (store: Store, attempt: () => Promise<void>) => Promise<unknown>> = {
  handler: async (store, attempt) =>
    (await store.consume('c', JOB, attempt, { from: 'start' })).upTo(),
  worker: async (store, attempt) =>
    (await store.consume('c', JOB, attempt, { from: 'start', distribute: true })).upTo(),
  async 'pull consumer'(store, attempt) {
    await store.consumers.create('c', JOB, { from: 'start' })
    const park = (await store.consumers.receive('c', { waitMs: 20_000 })).map(({ lease }) => lease)
    await attempt().catch((error: Error) => store.consumers.settle('c', { park, error }))
  },
  async 'SQL projection'(store, attempt) {
    const before = ({ entity }: typeof JOB) => entity === JOB.entity && attempt()
    const warned = nextWarning(FAILED)
    const projection = await counting(store, memoryDatabase(), { before })
    await warned
    await projection.close()
  },
}

describe.each(Object.entries(RUNNERS))('the error of a %s', (kind, run) => {
  test.each([
    ['a plain event', JOB],
    ["another person's event", secretOf('bob', 1, 'job')],
  ])('at %s is destroyed with the person whom it quotes', { tags: 'slow' }, async (_, job) => {
    const { store, path, vault } = await encryptingStore()
    await store.append([secretOf('ada', ADA), job])
    await store.erase('earlier')
    const warnings = await warningsOf(FAILED, () =>
      run(store, async () => {
        throw new PermanentError(`${(await store.event(0))?.payload}`)
      }),
    )
    await store.rewrap()
    expect(await errorOf(store)).toContain(ADA)
    await store.erase('ada')
    expect(await errorOf(store)).toMatch(/was erased/)
    expect(await vault.query({ entity: { prefix: '$error-key:' } }).count()).toBe(0)
    await store.close()
    expect([warnings.join().includes(ADA), filesWith(path, ADA)]).toEqual([false, []])
  })

  test('outlives the erasure of others if it used only the data of its own subject', async () => {
    const { store } = await encryptingStore()
    await store.append(secretOf('ada', ADA, 'job'))
    await run(store, async () => {
      const address = (await store.event(0))?.payload
      await store.erase('during')
      throw new PermanentError(`${address}`)
    })
    await store.erase('bob')
    expect(await errorOf(store)).toContain(ADA)
    await store.erase('ada')
    expect(await errorOf(store)).toMatch(/was erased/)
  })

  test('is in the warning, and lasts until any erasure, if nothing was decrypted', async () => {
    const { store, path } = await encryptingStore()
    await store.append(JOB)
    const warnings = await warningsOf(FAILED, () => run(store, async () => fail()))
    expect(warnings).toEqual(kind === 'pull consumer' ? [] : [expect.stringContaining(ADA)])
    expect(await errorOf(store)).toContain(ADA)
    await store.erase('bob')
    expect(await errorOf(store)).toMatch(/was erased/)
    await store.close()
    expect(filesWith(path, ADA)).toEqual([])
  })

  test('shows what cannot be personal, also without the keys', async () => {
    const { store, path } = await encryptingStore()
    await store.append(secretOf('ada', ADA, 'job'))
    const warnings = await warningsOf(FAILED, () =>
      run(store, async () => {
        throw Object.assign(new PermanentError(ADA), { name: ADA, code: ADA, status: 503 })
      }),
    )
    expect(await errorOf(store)).toContain(ADA)
    const problems = (await store.problems()).map(({ message }) => message)
    await store.close()
    const shown = [...warnings, ...problems, await errorOf(await openStore(path))]
    expect(shown).toHaveLength(kind === 'pull consumer' ? 2 : 3)
    for (const text of shown) expect(text).toMatch(/PermanentError \(HTTP status 503\).*keys/s)
    expect([shown.join().includes(ADA), filesWith(path, ADA)]).toEqual([false, []])
  })

  test('is dropped if that person is erased during the attempt', async () => {
    const { store } = await encryptingStore()
    await store.append([secretOf('ada', ADA), JOB])
    await run(store, async () => {
      const address = (await store.event(0))?.payload
      await store.erase('ada')
      throw new PermanentError(`${address}`)
    })
    expect(await errorOf(store)).toMatch(/was erased/)
  })
})

const address = {
  name: 'address',
  snapshotEvery: 1,
  initial: () => '',
  apply: (_: string, { payload }: RecordedEvent) => `${payload}`,
}

/** Each prepares a way to get a person's address. All but the first decrypt no event during the attempt. */
const SOURCES: Record<string, (store: Store, person: string) => Promise<() => unknown>> = {
  'a read': async (store, person) => async () => (await store.latest(person))?.payload,
  async 'an event that was decrypted before'(store, person) {
    const event = await store.latest(person)
    expect(event?.payload).toContain(person)
    return () => event?.payload
  },
  'a snapshot': async (store, person) => async () => (await store.load(address, person)).state,
  async 'the cached state of a command'(store, person) {
    await store.load(address, person)
    return async () => (await store.execute(address, person, () => [])).state
  },
  async 'a projection'(store, person) {
    const projection = store.project(address, { entity: person })
    await projection.upTo()
    return () => projection.state
  },
}

/** Returns a function that resolves once it has been called `count` times. */
function barrier(count: number): () => Promise<void> {
  const waiting: (() => void)[] = []
  return () =>
    new Promise((resolve) => {
      if (waiting.push(resolve) === count) for (const one of waiting) one()
    })
}

describe.each([
  ['handlers', false],
  ['workers', true],
])('concurrent %s', (_, distribute) => {
  test.each(Object.entries(SOURCES))(
    'are told apart when they use %s',
    { tags: 'slow' },
    async (_, prepare) => {
      const { store: first, open } = await encryptingStore()
      for (const person of ['ada', 'bob']) {
        await first.append(Array(60).fill(secretOf(person, `${person}@`, person)))
        await first.load(address, person)
      }
      await first.close()
      const store = await open()
      const [ada, bob] = [await prepare(store, 'ada'), await prepare(store, 'bob')]
      const jobs: Record<string, (() => unknown)[]> = { a: [ada], b: [bob], c: [ada, bob] }
      await store.append(Object.keys(jobs).map((entity) => ({ entity, fact: 'job' })))
      const [started, read] = [barrier(3), barrier(3)]
      const handler = async ({ entity }: RecordedEvent) => {
        await started()
        const quotes = await Promise.all(jobs[entity]?.map((get) => get()) ?? [])
        await read()
        throw new PermanentError(quotes.join())
      }
      const warnings = await warningsOf(FAILED, async () =>
        (
          await store.consume('c', { fact: 'job' }, handler, {
            from: 'start',
            distribute,
            concurrency: 3,
          })
        ).upTo(),
      )
      expect(warnings).toEqual([expect.stringMatching(/is withheld/)])
      const errors = async () =>
        (await store.consumers.parked('c').toArray()).map(({ error }) => error)
      expect(await errors()).toEqual(['ada@', 'bob@', 'ada@,bob@'])
      await store.erase('ada')
      const erased = expect.stringMatching(/was erased/)
      expect(await errors()).toEqual([erased, 'bob@', erased])
    },
  )
})

test('only a store with encryption enables an AsyncLocalStorage', async () => {
  const [plain, { store }] = [await openStore(temporaryFolder()), await encryptingStore()]
  using run = vi.spyOn(AsyncLocalStorage.prototype, 'run')
  await Promise.all([plain.append(JOB), store.append(JOB)])
  await (await plain.consume('c', JOB, async () => {}, { from: 'start' })).upTo()
  expect(run).not.toHaveBeenCalled()
  await (await store.consume('c', JOB, async () => {}, { from: 'start' })).upTo()
  expect(run).toHaveBeenCalled()
})

test('a read in the context of an earlier attempt counts for the running one', async () => {
  const { store } = await encryptingStore()
  await store.append([secretOf('ada', ADA), JOB, secretOf('bob', 1, 'job')])
  const asked = barrier(2)
  let reading: Promise<unknown> | undefined
  const consumer = await store.consume(
    'c',
    JOB,
    async () => {
      if (reading) throw new PermanentError(`${await asked().then(() => reading)}`)
      reading = asked().then(async () => (await store.event(0))?.payload)
    },
    { from: 'start' },
  )
  await consumer.upTo()
  expect(await errorOf(store)).toBe(ADA)
  await store.erase('ada')
  expect(await errorOf(store)).toMatch(/was erased/)
})

test("data that a projection's state gains during an attempt counts", async () => {
  const { store } = await encryptingStore()
  await store.append(secretOf('bob', 1, 'job'))
  const apply = (all: unknown[], { payload }: RecordedEvent) => void all.push(payload)
  const projection = store.project({ initial: (): unknown[] => [], apply }, { entity: 'e' })
  const consumer = await store.consume(
    'c',
    JOB,
    async () => {
      const state = await projection.upTo()
      await store.append(secretOf('ada', ADA))
      await eventually(() => expect(state).toHaveLength(1))
      throw new PermanentError(`${state}`)
    },
    { from: 'start' },
  )
  await consumer.upTo()
  expect(await errorOf(store)).toBe(ADA)
  await store.erase('ada')
  expect(await errorOf(store)).toMatch(/was erased/)
})

test.each([
  ['leaves out', 'has', true],
  ['has', 'has not', false],
])(
  "a SQL projection's warning %s the reason if an earlier run %s decrypted",
  async (_, __, decrypts) => {
    const [{ store }, database] = [await encryptingStore(), memoryDatabase()]
    await store.append([secretOf('ada', ADA), JOB])
    const before = async () => decrypts && (await store.event(0))?.payload
    const earlier = await counting(store, database, { match: JOB, before })
    await earlier.upTo()
    await earlier.close()
    await store.append(JOB)
    const warnings = await warningsOf(FAILED, async () => {
      await using _ = await counting(store, database, { match: JOB, before: fail })
      await eventually(async () => expect(await errorOf(store)).toContain(ADA))
    })
    expect(warnings).toEqual([expect.stringContaining(decrypts ? 'is withheld' : ADA)])
  },
)

test('erase() reports a plaintext message for an event of its subject, until that is skipped', {
  tags: 'slow',
}, async () => {
  const { store: first, path, open } = await encryptingStore()
  await first.append(secretOf('ada', ADA, 'job'))
  await first.close()
  const keyless = await openStore(path)
  await RUNNERS['pull consumer']?.(keyless, async () => fail())
  await keyless.close()
  const store = await open()
  const erase = async (subject: string) => {
    const { reasons = [] } = await store.erase(subject, { allowUnknown: true })
    return reasons.filter(({ code }) => code === 'errorMessages').map(({ message }) => message)
  }
  expect(await erase('bob')).toEqual([])
  expect(await erase('ada')).toEqual([expect.stringContaining("'c' at position 0")])
  await store.consumers.skip('c', 'job')
  await store.compact()
  expect(await erase('ada')).toEqual([])
  await store.close()
  expect(filesWith(path, ADA)).toEqual([])
})

test('the error at the event of an erasure is readable, also after the call is repeated', async () => {
  const { store } = await encryptingStore()
  await store.append(secretOf('bob'))
  await store.event(0)
  const consumer = await store.consume('c', JOB, fail, { from: 'start' })
  await store.erase('bob', { append: JOB })
  await consumer.upTo()
  await store.erase('bob')
  expect(await errorOf(store)).toBe(ADA)
})

test('without its vault, a consumer continues and saves no message', async () => {
  const { store, vault } = await encryptingStore()
  await store.append(JOB)
  await vault.close()
  await (await store.consume('c', JOB, fail, { from: 'start' })).upTo()
  expect(await errorOf(store)).toMatch(/was not saved/)
})

test('an error that onRetry throws is neither saved nor in the warning', async () => {
  const { store } = await encryptingStore()
  const projection = await counting(store, memoryDatabase(), { before: fail, onRetry: fail })
  const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', () =>
    Promise.all([expect(projection.stopped).rejects.toThrow(ADA), store.append(JOB)]),
  )
  expect([...warnings, await errorOf(store)]).toEqual(
    Array(2).fill(expect.stringMatching(/is withheld/)),
  )
})

test.each([true, false])(
  "Emmett's warnings quote no hook, and no reactor that decrypts (%s)",
  async (decrypts) => {
    const { store } = await encryptingStore()
    if (decrypts) await store.append(secretOf('ada'))
    const events = emmettStore(store, { hooks: { onAfterCommit: fail } })
    const warnings = await warningsOf(FAILED, async () => {
      await events.appendToStream('s', [{ type: 'f', data: {} }])
      const eachMessage = () => ({ type: 'STOP', error: new Error(ADA) }) as never
      const consumer = await events.process(reactor({ processorId: 'r', eachMessage }), {
        startFrom: 'BEGINNING',
      })
      await eventually(() => expect(consumer.active).toBe(false))
    })
    expect(warnings).toEqual([
      expect.stringMatching(/is withheld/),
      expect.stringContaining(decrypts ? 'is withheld' : ADA),
    ])
  },
)
