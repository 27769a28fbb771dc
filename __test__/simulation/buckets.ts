// The buckets of a run. Each directory uploads to its own, which is a folder.
import { mkdirSync, renameSync, symlinkSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Store } from '../../index.js'
import { FolderBucket } from '../bucket/backups.js'
import { temporaryFolder } from '../helpers/stores.js'

/** What requests fail with during an outage, in which the bucket's path is a link to itself. */
export const OUTAGE_CODE = 'ELOOP'

const objectsOf = ({ path }: FolderBucket): string => `${path}.objects`

/** The path of a bucket is a link, so that an outage can begin and end in one step. */
function linkTo(target: string, { path }: FolderBucket): void {
  symlinkSync(target, `${path}.new`)
  renameSync(`${path}.new`, path)
}

function createBucket(): FolderBucket {
  const bucket = new FolderBucket()
  mkdirSync(objectsOf(bucket))
  linkTo(objectsOf(bucket), bucket)
  return bucket
}

export class Buckets {
  readonly #byFolder = new Map<string, FolderBucket>()

  of(folder: string): FolderBucket {
    const bucket = this.#byFolder.get(folder) ?? createBucket()
    this.#byFolder.set(folder, bucket)
    return bucket
  }

  /** Gives a directory's bucket to the one that replaces it, which need not wait for the lease of a killed process. */
  handOver(from: string, to: string): void {
    const bucket = this.of(from)
    if (bucket.keys('leases/').length > 0) bucket.expireLease()
    this.#byFolder.set(to, bucket)
  }

  /** Makes every request to a directory's bucket fail for a time, with an error that is worth a retry. */
  async cutOff(folder: string, ms: number): Promise<void> {
    const bucket = this.of(folder)
    linkTo(bucket.path, bucket)
    await sleep(ms)
    linkTo(objectsOf(bucket), bucket)
  }

  /** Returns a new directory with what a directory has uploaded. */
  async restore(folder: string): Promise<string> {
    const restored = temporaryFolder()
    await Store.restore(this.of(folder).quiet, restored)
    return restored
  }
}
