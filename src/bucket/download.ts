// Writes the files of a restore point into a folder.
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { finishRestore, restoreRange } from '../core/addon/binding.js'
import { bucketReason, fromNative, fromSystem, hasCode } from '../core/errors/errors.js'
import { coldName, indexName } from './files.js'
import {
  damaged,
  type FileRange,
  type Increment,
  isOfStateLog,
  type LogEnd,
  lengthOf,
  objectsOf,
  type RestoredPoint,
  type StoredFile,
  type StoredRange,
} from './format.js'
import type { Plan } from './plan.js'
import { ignoreMissing, inParallel } from './work.js'

/** How many files are downloaded in parallel. Each is held in memory while it is written. */
const FILES_AT_ONCE = 4

interface DownloadedFile {
  readonly salt: string
  readonly length: number
  /** Set while the file is a sealed segment exactly as a manifest lists it, so that a later plan can reuse it. */
  readonly identity?: string
  /** The names of the segment's files for declared indexes. */
  readonly values?: readonly string[]
}

const identityOf = (file: StoredFile): string =>
  [file.compressed, ...objectsOf({ files: [file] }).map(({ key }) => key)].join()

/** A subset of a store's files: segments of the log by number, and optionally the whole state log. */
export interface FileSelection {
  readonly segments: readonly number[]
  readonly stateLog: boolean
}

export class Download {
  readonly #folder: string
  readonly #selection: FileSelection | undefined
  readonly #keepsCold: boolean
  readonly #written = new Map<string, DownloadedFile>()

  /** With `keepsCold`, cold segments stay in the bucket. */
  constructor(
    folder: string,
    {
      selection,
      keepsCold = false,
    }: { readonly selection?: FileSelection; readonly keepsCold?: boolean } = {},
  ) {
    this.#folder = folder
    this.#keepsCold = keepsCold
    this.#selection = selection
  }

  /** The names of the segments in the folder. */
  get names(): string[] {
    return [...this.#written.keys()]
  }

  /** Restores a complete store in the folder. After a failure, it may be called again with another plan. */
  async restore(plan: Plan): Promise<RestoredPoint> {
    const reached = await this.fetch(plan)
    const { log, state } = reached.point
    const endOf = ({ events, manifest }: LogEnd) => ({
      events,
      manifest: Buffer.from(manifest, 'hex'),
    })
    await finishRestore(this.#folder, {
      log: endOf(log),
      ...(state && { state: endOf(state), current: Buffer.from(state.current, 'hex') }),
    }).catch((error: unknown) => Promise.reject(fromNative(error)))
    return reached
  }

  /**
   * Writes the segments without making the folder a store. After a failure, it may be called again with another plan.
   */
  async fetch(plan: Plan): Promise<RestoredPoint> {
    const { files } = plan.manifest
    const identities = new Set(files.map(identityOf))
    await this.#remove(
      (name) => isOfStateLog(name) || !identities.has(this.#written.get(name)?.identity ?? ''),
    )
    await inParallel(files, FILES_AT_ONCE, async (file) => {
      if (this.#isWanted(file.name) && !this.#written.has(file.name))
        await this.#fetchFile(plan, file).catch((error: unknown) => {
          // A repair skips a cold segment whose only copy is lost, and then drops that segment's events.
          if (!(this.#selection && file.cold && bucketReason(error) === 'missing')) throw error
          this.#written.delete(file.name)
        })
      else for (const { size } of objectsOf({ files: [file] })) plan.advance(size)
    })
    return await plan.replay((increment, key) => this.#append(increment, plan.history.where(key)))
  }

  #isWanted(name: string): boolean {
    if (this.#selection === undefined) return true
    const { segments, stateLog } = this.#selection
    return isOfStateLog(name) ? stateLog : segments.includes(Number.parseInt(basename(name), 10))
  }

  async #fetchFile(plan: Plan, file: StoredFile): Promise<void> {
    const { name, salt, objects, index, cold, values = [], sealed, compressed } = file
    const expand = async (to: string, object: StoredRange): Promise<void> =>
      this.#expand(to, object, await plan.fetch(object), plan.history.where(object.key))
    this.#written.set(name, { salt, length: 0 })
    // Index and cold files are optional: the store rebuilds them if they are lost, and a repair always does.
    const hasExpanded = async (to: string, object: StoredRange | undefined): Promise<boolean> => {
      if (object === undefined || this.#selection !== undefined) return false
      return (await expand(to, object).then(() => true, ignoreMissing)) === true
    }
    const hasIndex = await hasExpanded(indexName(name), index)
    for (const object of values) await hasExpanded(object.name, object)
    // A segment without an index cannot stay cold, because opening the store would download it anyway.
    const staysCold = this.#keepsCold && hasIndex && (await hasExpanded(coldName(name), cold))
    if (!staysCold) plan.advance(cold?.size ?? 0)
    for (const object of objects) {
      if (staysCold) plan.advance(object.size)
      else if (compressed) await this.#writeCompressed(`${name}.zst`, await plan.fetch(object))
      else await expand(name, object)
    }
    this.#written.set(name, {
      salt,
      length: lengthOf(file),
      values: values.map((object) => object.name),
      ...(sealed && { identity: identityOf(file) }),
    })
  }

  async #append({ replacesState, ranges, parts }: Increment, where: string): Promise<void> {
    if (replacesState) await this.#remove(isOfStateLog)
    for (const [nth, range] of ranges.entries()) {
      const { name, salt, offset, length } = range
      if (!this.#isWanted(name)) continue
      const before = this.#written.get(name) ?? { salt, length: 0 }
      if (before.salt !== salt || before.length !== offset) throw damaged(where)
      this.#written.set(name, { salt, length: offset + length })
      await this.#expand(name, range, parts[nth] as Uint8Array, where)
    }
  }

  async #expand(
    name: string,
    { offset, length }: FileRange,
    bytes: Uint8Array,
    where: string,
  ): Promise<void> {
    try {
      await restoreRange(join(this.#folder, name), offset, length, bytes)
    } catch (thrown) {
      const error = fromNative(thrown)
      throw hasCode(error, 'ERR_FORMAT') ? damaged(where) : error
    }
  }

  async #writeCompressed(name: string, bytes: Uint8Array): Promise<void> {
    const path = join(this.#folder, name)
    try {
      await mkdir(dirname(path), { recursive: true })
      await writeFile(path, bytes, { flush: true })
    } catch (error) {
      throw fromSystem(path, error)
    }
  }

  async #remove(isRemoved: (name: string) => boolean): Promise<void> {
    const remove = (name: string) => rm(join(this.#folder, name), { recursive: true, force: true })
    for (const name of [...this.#written.keys()].filter(isRemoved)) {
      const values = this.#written.get(name)?.values ?? []
      await Promise.all(
        [name, `${name}.zst`, coldName(name), indexName(name), ...values].map(remove),
      )
      this.#written.delete(name)
    }
    await remove('state')
  }
}
