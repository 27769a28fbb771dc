// What exports and backups say about the things that they lack, and who can read them.

import { chmodSync, chownSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { tetralog } from '../helpers/command.js'
import { declaringStore, registered } from '../helpers/encryption.js'
import { filesIn } from '../helpers/keys.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

const newFile = () => join(temporaryFolder(), 'events.ndjson')
const modeOf = (path: string) => statSync(path).mode & 0o777

test('the export of a whole store names what it lacks', async () => {
  const { store, path } = await declaringStore()
  await store.append(eventsOf('b', 1))
  await store.consumers.create(
    'later',
    { entity: 'b' },
    { from: 'start', due: { afterMs: 86_400_000 } },
  )
  await store.consumers.receive('later')
  await store.consumers.create('mail', { entity: 'b' }, { from: 'start' })
  const leases = await store.consumers.receive('mail', { waitMs: 20_000 })
  await store.consumers.settle('mail', { park: leases.map(({ lease }) => lease) })
  await expect
    .poll(() => store.consumers.get('later'), { timeout: 20_000 })
    .toMatchObject({ scheduled: 1 })
  await store.append({ entity: 'a', fact: 'old', clock: new Date(0) })
  await store.retention.set({
    name: 'old',
    match: { entity: 'a' },
    maxAgeMs: 86_400_000,
    ageOf: 'clock',
  })
  await store.meta.set('value', 1)
  await store.indexes.create({ name: 'ids', on: 'id' })
  await store.close()
  expect(await tetralog(['export', path])).toMatchObject({
    stdout: '',
    stderr: expect.stringContaining('--partial'),
  })
  expect((await tetralog(['export', path, '--partial'])).stderr).toMatch(
    /'tetralog backup'.*checkpoints.*timers.*dead letters.*expired.*rules.*meta.*indexes.*personal data\n$/,
  )
  expect(await tetralog(['export', path, '--entity', 'b'])).toMatchObject({ code: 0, stderr: '' })
})

test("the export of a subject has the subject's own entity, without what is about others", async () => {
  const { store } = await declaringStore()
  const shipped = { entity: 'ada', fact: 'shipped', payload: { customer: 'bob' } }
  await store.append([
    registered('ada', 'a'),
    shipped,
    ...eventsOf('ada', 2),
    ...eventsOf('bob', 1),
  ])
  expect(await store.export(newFile(), { subject: 'ada' })).toMatchObject({ events: 3 })
})

test.skipIf(process.platform === 'win32').each([
  [0o640, true],
  [0o666, false],
])(
  'exports and archives are private, even of a store with the mode %i (shared: %s)',
  async (mode, shared) => {
    const [path, file, archive] = [temporaryFolder(), newFile(), newFile()]
    await (await openStore(path)).close()
    for (const one of filesIn(path)) chmodSync(one, mode)
    const store = await openStore(path, { shared })
    await store.append(eventsOf('a', 1))
    await store.export(file)
    await store.delete('a', { archive })
    expect([modeOf(file), modeOf(archive)]).toEqual([0o600, 0o600])
  },
)

test.runIf(process.getuid?.() === 0)(
  "root's export of another user's store is root's alone",
  async () => {
    const [path, file] = [temporaryFolder(), newFile()]
    const store = await openStore(path)
    chmodSync(join(path, 'MANIFEST'), 0o640)
    chownSync(join(path, 'MANIFEST'), 1234, 1234)
    await store.export(file)
    expect([statSync(file).uid, modeOf(file)]).toEqual([0, 0o600])
  },
)
