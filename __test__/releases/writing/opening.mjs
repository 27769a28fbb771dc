// Opens and closes the stores of a fixture.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { readingsOf } from '../readings.mjs'

export const SMALL = { segmentMaxBytes: 1 << 20 }

/** Opens a store for `work`, and closes it. */
export async function withStore(open, work) {
  const store = await open()
  const result = await work(store)
  await store.close()
  return result
}

/** Fills a store, and reads it after opening it again, so that the readings show only what is stored. */
export async function written(open, { has }, work) {
  await withStore(open, work)
  return withStore(open, (store) => readingsOf(store, has))
}

export const opener =
  (folder, { Store }, options = {}) =>
  () =>
    Store.open(join(folder, 'store'), { ...SMALL, ...options })

export const bucketIn = (folder) => ({ url: pathToFileURL(join(folder, 'bucket')).href })
