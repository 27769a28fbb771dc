// Stores whose sealed segments are cold, and a bucket that shows and holds back their reads.
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Store, type StoreOptions } from '../../index.js'
import { fillSegments, offloading, SMALL } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { FolderBucket } from './backups.js'
import { moduleWith } from './buckets.js'

const BACKEND = new URL('../../dist/benchmark/cold/folder-objects.js', import.meta.url).href

/** A folder behind a module, which notes each read of a range. */
export class WatchedBucket {
  readonly files = new FolderBucket()
  readonly #log = join(temporaryFolder(), 'reads')
  readonly #hold = join(temporaryFolder(), 'hold')
  readonly url = moduleWith(`
    import { appendFileSync, existsSync } from 'node:fs'
    import { setTimeout } from 'node:timers/promises'
    import { objectsIn } from ${JSON.stringify(BACKEND)}
    const objects = objectsIn(${JSON.stringify(this.files.path)})
    async function get(key, range) {
      if (range) appendFileSync(${JSON.stringify(this.#log)}, '.')
      while (range && existsSync(${JSON.stringify(this.#hold)})) await setTimeout(10)
      return objects.get(key, range)
    }
    export default { ...objects, get }`)

  constructor() {
    writeFileSync(this.#log, '')
  }

  get reads(): number {
    return readFileSync(this.#log).length
  }

  /** Keeps reads of ranges waiting, until the returned function is called. */
  hold(): () => void {
    writeFileSync(this.#hold, '')
    return () => rmSync(this.#hold)
  }
}

export const coldIn = ({ url }: { readonly url: string }) =>
  ({ ...SMALL, bucket: { url, localBytes: 0 } }) as const

/** Returns a closed store with three cold segments. `prepare` runs before they are filled. */
export async function coldStore(
  bucket: { readonly url: string },
  more: StoreOptions = {},
  prepare?: (store: Store) => Promise<unknown>,
) {
  const [folder, options] = [temporaryFolder(), { ...coldIn(bucket), ...more }]
  await using store = await Store.open(folder, options)
  await prepare?.(store)
  await fillSegments(store)
  await offloading(folder)
  return {
    folder,
    options,
    open: (last?: StoreOptions) => openStore(folder, { ...options, ...last }),
  }
}
