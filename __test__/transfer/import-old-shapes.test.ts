// A store's export can be imported with the options of that store, whatever has happened to its events.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import * as z from 'zod'
import type { Fold, RecordedEvent, Store, StoreOptions } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { releases } from '../helpers/encryption.js'
import { openStore, temporaryFolder, testOfWriter, WAY } from '../helpers/stores.js'

const read: Fold<unknown[]> = {
  initial: () => [],
  apply: (all, { payload, redacted }) => [...all, [payload, redacted]],
}
const stateOf = async (store: Store) => (await store.load(read, [{ fact: 'joined' }])).state
const joined = (entity: string, payload: object) => ({ entity, fact: 'joined', payload })

async function exported(store: Store, format: 'ndjson' | 'cloudevents' = 'ndjson') {
  const file = join(temporaryFolder(), 'events.ndjson')
  await store.export(file, { format })
  return file
}

test.each(['ndjson', 'cloudevents'] as const)('a redacted event stays so in %s', async (format) => {
  const schemas = { joined: z.object({ name: z.string(), plan: z.string() }) }
  let store = await openStore(temporaryFolder(), { schemas })
  await store.append(['a', 'b', 'c'].map((entity) => joined(entity, { name: 'Ada', plan: 'pro' })))
  await store.redact('a', { members: ['name'] })
  await store.redact('b')
  const state = await stateOf(store)
  for (const _ of ['a copy', 'its copy']) {
    const [file, path] = [await exported(store, format), temporaryFolder()]
    const copy = await openStore(path, { schemas })
    expect(await copy.import(file, { format })).toEqual({ events: 3, skipped: 0 })
    expect(await copy.import(file, { format })).toEqual({ events: 0, skipped: 3 })
    await copy.close()
    store = await openStore(path, { schemas: { ...schemas, left: z.undefined() } })
    expect(await stateOf(store)).toEqual(state)
  }
})

test('the mark of a redacted copy needs no declaration in a store with personal data', async () => {
  const personal = { joined: { subject: 'entity' } }
  const store = await (await releases())(personal)
  await store.append(joined('a', { name: 'Ada' }))
  await store.redact('a')
  const copy = await (await releases())(personal)
  await copy.import(await exported(store))
  expect(await stateOf(copy)).toEqual([[undefined, true]])
})

const CURRENT = {
  schemas: { joined: z.object({ email: z.string(), plan: z.string().default('free') }) },
  formerly: { joined: { email: 'mail' } },
  upcast: {
    writes: ['plan'],
    apply: ({ payload, metadata }: RecordedEvent) => ({
      plan: Object(metadata).plan,
      ...Object(payload),
    }),
  },
} satisfies StoreOptions

async function oldExport(payload: object): Promise<string> {
  const store = await openStore(temporaryFolder())
  await store.append({ ...joined('a', payload), metadata: { plan: 'old' } })
  return exported(store)
}

test('an event in an old shape is validated as the program reads it', async () => {
  const [file, copy] = [
    await oldExport({ mail: 'a@b' }),
    await openStore(temporaryFolder(), CURRENT),
  ]
  expect(await copy.import(file)).toEqual({ events: 1, skipped: 0 })
  expect(await copy.import(file)).toEqual({ events: 0, skipped: 1 })
  const payload = { email: 'a@b', plan: 'old' }
  expect(await stateOf(copy)).toEqual([[payload, false]])
  expect((await copy.event(0))?.json()).toEqual(WAY === 'connected' ? payload : { mail: 'a@b' })
})

test.each<[string, StoreOptions, object]>([
  ['payload.email does not fit', CURRENT, { mail: 1 }],
  ['payload.email does not fit', { schemas: CURRENT.schemas }, { mail: 'a@b' }],
  ['payload.plan is missing', { schemas: CURRENT.schemas }, { email: 'a@b' }],
  [
    'it reads event.version',
    { ...CURRENT, upcast: { writes: 'all', apply: ({ version }) => ({ version }) } },
    { mail: 'a@b' },
  ],
])('a refusal names the remedies: %s (%#)', async (problem, options, payload) => {
  const [file, copy] = [await oldExport(payload), await openStore(temporaryFolder(), options)]
  await expect(copy.import(file)).rejects.toThrow(
    new RegExp(`${problem}.*formerly and upcast.*--no-schemas`),
  )
  expect(await copy.head()).toBe(-1)
})

testOfWriter("the command applies the module's formerly", async () => {
  const [file, folder] = [await oldExport({ mail: 'a@b' }), temporaryFolder()]
  const module = join(folder, 'schemas.mjs')
  writeFileSync(
    module,
    `const validate = (value) => (value?.email ? { value } : { issues: [{ message: 'no email' }] })
    export default { joined: { '~standard': { version: 1, vendor: 'test', validate } } }
    export const formerly = { joined: { email: 'mail' } }`,
  )
  const result = await tetralog([
    'import',
    join(folder, 'store'),
    file,
    '--create',
    '--schemas',
    module,
  ])
  expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('1 event is new') })
})
