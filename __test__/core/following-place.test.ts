// Subscriptions and projections in a read-only store whose files are taken away or replaced.
import { cpSync, existsSync, mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'

const event = { entity: 'a', fact: 'f' }

interface Place {
  /** The path of the store, a link to the directory `real`. */
  readonly data: string
  readonly real: string
  /** A backup without the newest event. */
  readonly backup: string
  /** A path where nothing is. */
  readonly beside: string
}

/** Things that may happen to the files of a store that its writer has closed. */
const happenings: Record<string, (place: Place) => void> = {
  'the directory is renamed': ({ real, beside }) => renameSync(real, beside),
  'the directory is removed': ({ real }) => rmSync(real, { recursive: true }),
  'another store is made there': ({ real }) => {
    rmSync(real, { recursive: true })
    mkdirSync(real)
  },
  'a backup takes the place of the directory': ({ real, beside, backup }) => {
    renameSync(real, beside)
    cpSync(backup, real, { recursive: true })
  },
  'a backup takes the place of the files': ({ real, backup }) => {
    for (const name of ['HEAD', 'MANIFEST', 'segments'])
      rmSync(join(real, name), { recursive: true })
    cpSync(backup, real, { recursive: true })
  },
  'the link is turned': ({ data, beside }) => {
    mkdirSync(beside)
    rmSync(data)
    symlinkSync(beside, data)
  },
}

test.each(Object.entries(happenings))('followers say so when %s', async (_, happen) => {
  const folder = temporaryFolder()
  const at = (name: string) => join(folder, name)
  const place = { data: at('data'), real: at('real'), backup: at('backup'), beside: at('beside') }
  mkdirSync(place.real)
  symlinkSync(place.real, place.data)
  const writer = await openStore(place.data)
  await writer.append(event)
  await writer.backup(place.backup)
  await writer.append(event)

  const reader = await openStore(place.data, { readOnly: true })
  const subscription = reader.subscribe()
  const events = subscription[Symbol.asyncIterator]()
  expect([await events.next(), await events.next()]).toMatchObject([
    { done: false },
    { done: false },
  ])
  const projection = reader.project({ initial: () => 0, apply: (count) => count + 1 })
  const ended = Promise.allSettled([events.next(), projection.stopped])
  await Promise.all([subscription.caughtUp, projection.upTo()])

  await writer.close()
  happen(place)
  if (existsSync(place.data)) await (await openStore(place.data)).append(event)
  const stale = { status: 'rejected', reason: { code: 'ERR_IO', errno: 'ESTALE' } }
  expect(await ended).toMatchObject([stale, stale])
})

test('followers and reads go on when HEAD is removed and a writer makes another one', {
  tags: 'slow',
}, async () => {
  const path = temporaryFolder()
  const writer = await openStore(path)
  await writer.append(event)
  const [following, reading] = [
    await openStore(path, { readOnly: true }),
    await openStore(path, { readOnly: true }),
  ]
  const events = following.subscribe()[Symbol.asyncIterator]()
  expect(await events.next()).toMatchObject({ value: { position: 0 } })
  const next = events.next()
  expect(positions(await reading.all().toArray())).toEqual([0])
  await writer.close()
  rmSync(join(path, 'HEAD'))
  await (await openStore(path)).append(event)
  expect(await next).toMatchObject({ value: { position: 1 } })
  await expect.poll(() => reading.head(), { timeout: 20_000 }).toBe(1)
})
