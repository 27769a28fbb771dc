// Reads a directory's identity, which distinguishes it from its copies when it requests a bucket's lease.
import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { PrefixClaim } from '../../bucket/admission.js'
import type { Holder } from '../../bucket/lease.js'
import { type BucketRecord, RESTORED_FILE } from '../../bucket/record.js'
import { hashOf } from '../../cluster/items.js'
import { directoryIdOf } from '../../cluster/node-id.js'
import { bootId } from '../../core/addon/binding.js'
import { hostname } from '../../core/loop/platform.js'
import { WRITER_FILE } from '../staging.js'

export async function leaseHolderOf(path: string): Promise<Holder> {
  const directory = await directoryIdOf(path, WRITER_FILE)
  const { dev, ino } = await stat(path, { bigint: true })
  const boot = hashOf(bootId() ?? Buffer.from(hostname())).slice(0, 32)
  return { directory, boot, lock: `${dev}:${ino}`, host: hostname() }
}

/** Describes the directory at `path` for the prefix `url`. `record` is the content of its file BUCKET. */
export async function claimOf(
  path: string,
  record: BucketRecord | undefined,
  url: string,
): Promise<Omit<PrefixClaim, 'isNode' | 'isCommand'>> {
  const recorded = (!record?.isPending && record?.url) || undefined
  return {
    holder: await leaseHolderOf(path),
    recorded,
    origin: recorded === url ? record?.origin : undefined,
    salvaged: Array.isArray(record?.salvaged) ? record.salvaged : undefined,
    isRestored: recorded === undefined && existsSync(join(path, RESTORED_FILE)),
  }
}
