// The buckets of a run. Each directory uploads to its own, which is a folder.
import { existsSync } from 'node:fs'
import { Store } from '../../index.js'
import { FolderBucket } from '../bucket/backups.js'
import { temporaryFolder } from '../helpers/stores.js'

export class Buckets {
  readonly #byFolder = new Map<string, FolderBucket>()

  of(folder: string): FolderBucket {
    const bucket = this.#byFolder.get(folder) ?? new FolderBucket()
    this.#byFolder.set(folder, bucket)
    return bucket
  }

  /** Gives a directory's bucket to the one that replaces it, which need not wait for the lease of a killed process. */
  handOver(from: string, to: string): void {
    const bucket = this.of(from)
    if (existsSync(bucket.path) && bucket.keys('leases/').length > 0) bucket.expireLease()
    this.#byFolder.set(to, bucket)
  }

  /** Returns a new directory with what a directory has uploaded. */
  async restore(folder: string): Promise<string> {
    const restored = temporaryFolder()
    await Store.restore(this.of(folder).quiet, restored)
    return restored
  }
}
