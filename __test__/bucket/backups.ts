// Stores with a folder as their bucket.
import { mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type RestoreOptions, Store, type StoreOptions } from '../../index.js'
import { SMALL, zstd } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

/** The objects of a bucket in `__test__/fixtures/`. */
export function objectsOfFixture(name: string): Record<string, Buffer> {
  const texts = JSON.parse(readFileSync(`__test__/fixtures/${name}/objects.json`, 'utf8'))
  const entries = Object.entries<string>(texts)
  return Object.fromEntries(entries.map(([key, text]) => [key, Buffer.from(text, 'base64')]))
}

/** Windows renames no folder with an open file, and the bucket's thread may be in the middle of a request. */
function renameWhenIdle(from: string, to: string): void {
  for (const deadline = Date.now() + 10_000; ;) {
    try {
      renameSync(from, to)
      return
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EPERM' || Date.now() > deadline) throw error
    }
  }
}

export class FolderBucket {
  readonly path = join(temporaryFolder(), 'bucket')
  readonly url = pathToFileURL(this.path).href

  constructor(objects: Record<string, Buffer> = {}) {
    for (const [key, bytes] of Object.entries(objects)) {
      mkdirSync(dirname(join(this.path, key)), { recursive: true })
      writeFileSync(join(this.path, key), bytes)
    }
  }

  /** The option for a store that uploads only when it is asked to, so that each restore point is known. */
  get quiet() {
    return { url: this.url, intervalMs: 3_600_000 }
  }

  /** Like `quiet`, for a store that has used another bucket so far. */
  after(former: { readonly url: string }) {
    return { ...this.quiet, movedFrom: former.url }
  }

  /** Opens a store, by default in a new directory. */
  open(options: StoreOptions = {}, folder = temporaryFolder()): Promise<Store> {
    return openStore(folder, { ...SMALL, bucket: this.quiet, ...options })
  }

  async restored(options?: RestoreOptions, opening?: StoreOptions): Promise<Store> {
    const folder = temporaryFolder()
    await Store.restore({ url: this.url }, folder, options)
    return openStore(folder, { bucket: false, ...opening })
  }

  keys(prefix = ''): string[] {
    const all = readdirSync(this.path, { recursive: true }) as string[]
    return all
      .map((path) => path.replaceAll(sep, '/'))
      .filter((key) => key.startsWith(prefix) && statSync(join(this.path, key)).isFile())
      .sort()
  }

  /** Returns the objects that have some bytes once they are decompressed. */
  objectsWith(wanted: string | Uint8Array): string[] {
    return this.keys().filter((key) => {
      const bytes = readFileSync(join(this.path, key))
      const content = /^(files|increments)\//.test(key) ? zstd(['-d'], bytes) : bytes
      return content.includes(Buffer.from(wanted))
    })
  }

  /** Frees the lease behind its holder's back, which saves waiting until it has expired. */
  expireLease(): void {
    const path = join(this.path, this.keys('leases/').at(-1) as string)
    writeFileSync(
      path,
      JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), released: true }),
    )
  }

  /** Makes every request fail, until the returned function is called. */
  takeAway(): () => void {
    renameWhenIdle(this.path, `${this.path}-away`)
    return () => renameSync(`${this.path}-away`, this.path)
  }
}

/** Appends about a kilobyte for each event. */
export async function appendOrders(store: Store, count: number): Promise<void> {
  for (let first = 0; first < count; first += 100) {
    const events = Array.from({ length: Math.min(100, count - first) }, (_, nth) => ({
      entity: `order:${nth % 10}`,
      fact: 'placed',
      payload: { number: first + nth, note: 'A long note. '.repeat(78) },
    }))
    await store.append(events)
  }
}

/** The visible events, and the values that these tests set. */
export async function contentsOf(store: Store) {
  const events = await store.all().toArray()
  return {
    id: store.id,
    events: events.map(
      ({ checkpoint, payload }) => `${checkpoint} ${JSON.stringify(payload)?.slice(0, 30)}`,
    ),
    value: await store.meta.get('value'),
  }
}
