// The directories, backups and buckets that each release has written are read whole, and work goes on with them.
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { Store } from '../../index.js'
import { FolderBucket } from '../bucket/backups.js'
import { coldFiles, compressedFiles } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { DAY_MS } from './application.mjs'
import { CHECKS, deletions, expectToContinue, handledBy, retention } from './continuing.js'
import { featuresOf } from './features.mjs'
import { Fixture, RELEASES, releasesWith, slowUnlessNewest } from './fixtures.js'

const EVENT = { entity: 'later', fact: 'noted' }
const bucketOf = (fixture: Fixture) => ({ url: pathToFileURL(fixture.path('bucket')).href })

describe.each(RELEASES)('a store of %s', (release) => {
  const has = featuresOf(release)

  test.each([{}, { readOnly: true }])('shows the same with the options %j', async (options) => {
    const fixture = new Fixture(release, 'plain')
    await fixture.expectReadings(await openStore(fixture.path('store'), options))
  })

  test.each(CHECKS.filter(([, feature]) => has(feature)))('%s', async (_, __, check) => {
    const fixture = new Fixture(release, 'plain')
    const open = () => openStore(fixture.path('store'))
    await check(await open(), fixture, open)
  })

  test.runIf(has('state')).each([undefined, 1])(
    'has states that a fold with the revision %s rebuilds, unless their events have expired',
    async (revision) => {
      const store = await openStore(new Fixture(release, 'plain').path('store'))
      const tens = { revision, initial: () => 0, apply: (sum: number) => sum + 10 }
      expect((await store.load({ ...tens, name: 'states' }, 'state:current')).state).toBe(20)
      expect((await store.load({ ...tens, name: 'balance' }, 'account')).state).toBe(3)
      expect(
        await store.project({ ...tens, name: 'measurements' }, { fact: 'measured' }).upTo(),
      ).toBe(3)
    },
  )

  test.runIf(has('state'))('continues from its backup', slowUnlessNewest(release), async () => {
    const fixture = new Fixture(release, 'plain')
    await expectToContinue(fixture, () => openStore(fixture.path('backup')))
  })

  test.runIf(has('state'))('continues its incremental backup', async () => {
    const fixture = new Fixture(release, 'plain')
    await (await openStore(fixture.path('store'))).backup(fixture.path('backup'))
    await fixture.expectReadings(await openStore(fixture.path('backup')))
  })

  test('keeps several segments, and more dead letters and timers than fit in memory', async () => {
    const fixture = new Fixture(release, 'large')
    const store = await openStore(fixture.path('store'))
    await fixture.expectReadings(store)
    const query = store.query({ payload: { number: 7 } })
    expect(await query.toArray()).toMatchObject([{ entity: 'job:7' }])
    if (has('indexes'))
      await expect.poll(() => query.explain()).toMatchObject({ recordsTouched: 1 })
    if (!has('state')) return
    expect(await store.consumers.retry('parking')).toBe(1200)
    expect(new Set(await handledBy(store, 'parking', {})).size).toBe(1200)
    if (!has('timers')) return
    let fired = 0
    await store.consume('delayed', {}, () => fired++, { due: { afterMs: DAY_MS } })
    await expect.poll(() => fired).toBe(1200)
  })
})

describe.each(releasesWith('protection'))('a protected store of %s', (release) => {
  test.each(['store', 'backup'])(
    'is authentic, and extends its signed head: %s',
    slowUnlessNewest(release),
    async (name) => {
      const fixture = new Fixture(release, 'signed')
      const { integrity, head } = JSON.parse(fixture.text('secrets.json'))
      const open = () => openStore(fixture.path(name), { integrity })
      const store = await open()
      await fixture.expectReadings(store)
      await store.signHead()
      const reopened = await retention(store, fixture, open)
      await deletions(reopened, fixture, open)
      const report = await reopened.verify({ since: head })
      expect(report).toMatchObject({ ok: true, authenticated: report.events })
    },
  )
})

describe.each(releasesWith('buckets'))('of %s', (release) => {
  test('a bucket is restored', slowUnlessNewest(release), async () => {
    const [fixture, folder] = [new Fixture(release, 'bucket'), temporaryFolder()]
    await Store.restore(bucketOf(fixture), folder)
    await expectToContinue(fixture, () => openStore(folder))
  })

  test.each([
    ['bucket', 'its directory'],
    ['bucket', 'an empty directory'],
    ['cold', 'its directory'],
    ['cold', 'an empty directory'],
  ])('the %s store continues its bucket in %s', slowUnlessNewest(release), async (name, where) => {
    // The store notices that years have passed, and that an unpacked directory is a copy.
    allowWarnings('BUCKET_FAILING', 'CLOCK_OFF')
    const fixture = new Fixture(release, name)
    const bucket = { ...bucketOf(fixture), ...(name === 'cold' && { localBytes: 0 }) }
    const folder = where === 'its directory' ? fixture.path('store') : temporaryFolder()
    const store = await openStore(folder, { bucket })
    if (name === 'cold') expect(coldFiles(folder)).toHaveLength(2)
    await fixture.expectReadings(store)
    const { position } = await store.append(EVENT)
    await store.close()
    const restored = await openStore(temporaryFolder(), { bucket })
    expect(await restored.latest(EVENT.entity)).toMatchObject({ position })
    expect((await restored.verify()).ok).toBe(true)
  })

  test('a store is written without its bucket only with bucket: false', async () => {
    const fixture = new Fixture(release, 'bucket')
    await expect(openStore(fixture.path('store'))).rejects.toMatchObject({
      code: 'ERR_BUCKET',
      reason: 'unconfigured',
    })
    await fixture.expectReadings(await openStore(fixture.path('store'), { bucket: false }))
  })

  test('a bucket is copied by time only if its points have the times of their events', async () => {
    const [fixture, target] = [new Fixture(release, 'bucket'), new FolderBucket().quiet]
    const asOf = new Date(8e15)
    const { position } = await Store.restore(bucketOf(fixture), temporaryFolder(), { asOf })
    const copy = (asOf: Date | number) => Store.restore(bucketOf(fixture), target, { asOf })
    const isEarlier = /^0\.[1-4]\./.test(release)
    if (isEarlier) await expect(copy(asOf)).rejects.toThrow(/pass the position/)
    expect(await copy(isEarlier ? position : asOf)).toMatchObject({ position })
  })

  test('compressed segments are read and purged', async () => {
    const fixture = new Fixture(release, 'compressed')
    expect(compressedFiles(fixture.path('store'))).toHaveLength(2)
    const store = await openStore(fixture.path('store'))
    await fixture.expectReadings(store)
    await store.delete('job:1')
    expect(await store.compact()).toMatchObject({ events: 1 })
    expect(await store.all().toArray()).toHaveLength(29)
  })
})
