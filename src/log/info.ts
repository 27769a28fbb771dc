// Provides the values of a store's properties, such as `id` and `damage`, and the result of `stats()`.

import { fromNative, toDamage } from '../base/errors.js'
import { dateNow, parseJson, stringifyJson } from '../base/platform.js'
import type { Damage, Recovery, StoreStats } from '../types/index.js'
import { CLUSTER_STATS, WRITER_STATS } from './calls.js'
import type { StoreContext } from './context.js'
import type { Session } from './read/session.js'
import type { UploadStats } from './upload.js'

export interface Info {
  readonly id: string
  readonly readOnly: boolean
  /** Whether it is written through a journal. */
  readonly isNode: boolean
  readonly damage: readonly Damage[]
  readonly recovery: Recovery
}

/** The part of the info that only the writer knows. */
export type WriterInfo = Pick<Info, 'readOnly' | 'isNode' | 'recovery'>

export class StoreInfo {
  readonly #session: Session
  readonly #ofWriter: (() => WriterInfo) | undefined
  #text = ''
  #info!: Info
  #state = -1
  /** Caches the JSON of the local info merged with the writer's. */
  #joined: { readonly own: Info; readonly ofWriter: WriterInfo; readonly text: string } | undefined

  /** Pass `ofWriter` if this engine is only a reader, and another one writes the store. */
  constructor(session: Session, ofWriter?: () => WriterInfo) {
    this.#session = session
    this.#ofWriter = ofWriter
    this.refresh()
  }

  get id(): string {
    return this.#info.id
  }

  get recovery(): Recovery {
    return this.#ofWriter?.().recovery ?? this.#info.recovery
  }

  get isNode(): boolean {
    return this.#ofWriter?.().isNode ?? this.#info.isNode
  }

  get readOnly(): boolean {
    return this.#ofWriter?.().readOnly ?? this.refresh().readOnly
  }

  get damage(): readonly Damage[] {
    return this.refresh().damage
  }

  /** The whole info as JSON, for clients. */
  get text(): string {
    const own = this.refresh()
    const ofWriter = this.#ofWriter?.()
    if (ofWriter === undefined) return this.#text
    const last = this.#joined
    const isSame =
      last?.own === own &&
      last.ofWriter.readOnly === ofWriter.readOnly &&
      last.ofWriter.isNode === ofWriter.isNode &&
      last.ofWriter.recovery === ofWriter.recovery
    if (isSame) return last.text
    this.#joined = { own, ofWriter, text: stringifyJson({ ...own, ...ofWriter }) }
    return this.#joined.text
  }

  /** Fetches the current info from the engine. After close(), it returns the last one. */
  refresh(): Info {
    if (this.#session.closed) return this.#info
    const { native } = this.#session
    const state = native.infoState?.() ?? -1
    if (state >= 0 && state === this.#state) return this.#info
    const text = native.info()
    this.#state = state
    if (text !== this.#text) {
      const { id, readOnly, isNode, damage, recovery } = parseJson(text) as Info
      this.#info = {
        id,
        readOnly,
        isNode,
        damage: Object.freeze(damage.map(toDamage)),
        recovery: Object.freeze(recovery),
      }
      this.#text = text
    }
    return this.#info
  }
}

export async function readStats(context: StoreContext): Promise<StoreStats> {
  const { session, queue, writer, bucket, info } = context
  try {
    const { native } = session
    const [text, ofWriter] = await Promise.all([
      native.statsNow?.() ?? native.stats(),
      writer.isOverRpc
        ? writer.call(WRITER_STATS, undefined)
        : bucket && { bucket: bucket.stats() },
    ])
    const stats = parseJson(text) as StoreStats
    const cluster = info.isNode ? await writer.call(CLUSTER_STATS, undefined) : undefined
    // A server of an earlier release reports neither of these.
    const { diskBytes = stats.bytes, coldBytes = 0 } = stats
    const { bucket: ofUploader, ...rest } = ofWriter ?? {}
    const uploads = uploadStatsOf(context, ofUploader)
    const own = { diskBytes, coldBytes, pendingAppends: queue.size }
    return {
      ...stats,
      ...rest,
      ...(uploads && { bucket: { ...uploads, coldBytes } }),
      ...(cluster && { cluster }),
      ...own,
    }
  } catch (error) {
    throw fromNative(error)
  }
}

/** Adds what only this process knows to the writer's status of the bucket. */
export function uploadStatsOf(
  { session, bucketUrl, openedAt }: StoreContext,
  ofWriter: UploadStats | undefined,
): UploadStats | undefined {
  const stats = ofWriter ?? (bucketUrl ? notUploading(bucketUrl, openedAt) : undefined)
  return stats && { ...stats, problem: stats.problem ?? session.health.bucketProblem }
}

/** The status of a shared store whose writer has no bucket, and cannot give up its role. */
function notUploading(url: string, since: number): UploadStats {
  const message = `The process that writes the store has no bucket, so nothing is uploaded to ${url} until it ends.`
  const lagMs = Math.max(dateNow() - since, 1)
  return { url, position: -1, lagMs, problem: { reason: 'unconfigured', message } }
}

/** Whether a protected store was opened without its keys, which is possible only for reading. */
export async function lacksKeys(context: StoreContext): Promise<boolean> {
  const { integrity, session, info } = context
  if (integrity !== undefined || session.isRemote || !info.readOnly) return false
  return (await readStats(context)).integrity !== undefined
}
