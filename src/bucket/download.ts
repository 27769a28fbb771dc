// Writes the files of a restore point into a folder.
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { bucketReason, fromNative, fromSystem, hasCode } from '../base/errors.js'
import { finishRestore, restoreRange } from '../native/binding.js'
import { coldName, indexName } from './files.js'
import {
  damaged,
  type Increment,
  isOfStateLog,
  type LogEnd,
  lengthOf,
  objectsOf,
  type Range,
  type StoredFile,
  type StoredRange,
} from './format.js'
import type { Plan, Reached } from './plan.js'
import { inParallel } from './work.js'

/** Each is in memory while it is written. */
const FILES_AT_ONCE = 4

interface Written {
  readonly salt: string
  readonly length: number
  /** Set if the file is a sealed segment as a manifest lists it, so that another plan can keep it. */
  readonly identity?: string
  /** The names of its value files. */
  readonly values?: readonly string[]
}

const identityOf = (file: StoredFile): string =>
  [file.compressed, ...objectsOf({ files: [file] }).map(({ key }) => key)].join()

/** Some of the files of a store: segments of its log by their numbers, and perhaps all of its state log. */
export interface Selection {
  readonly segments: readonly number[]
  readonly stateLog: boolean
}

export class Download {
  readonly #folder: string
  readonly #selection: Selection | undefined
  readonly #keepsCold: boolean
  readonly #written = new Map<string, Written>()

  /** With `keepsCold`, cold segments stay in the bucket. */
  constructor(
    folder: string,
    {
      selection,
      keepsCold = false,
    }: { readonly selection?: Selection; readonly keepsCold?: boolean } = {},
  ) {
    this.#folder = folder
    this.#keepsCold = keepsCold
    this.#selection = selection
  }

  /** The names of the segments in the folder. */
  get names(): string[] {
    return [...this.#written.keys()]
  }

  /** Makes the folder a store. It may be called again with another plan after a failure. */
  async restore(plan: Plan): Promise<Reached> {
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

  /** Only writes the segments. It may be called again with another plan after a failure. */
  async fetch(plan: Plan): Promise<Reached> {
    const { files } = plan.manifest
    const identities = new Set(files.map(identityOf))
    await this.#remove(
      (name) => isOfStateLog(name) || !identities.has(this.#written.get(name)?.identity ?? ''),
    )
    await inParallel(files, FILES_AT_ONCE, async (file) => {
      if (this.#isWanted(file.name) && !this.#written.has(file.name))
        await this.#fetchFile(plan, file).catch((error: unknown) => {
          // A repair gives up the events of a cold segment whose only copy is lost.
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
    // Without its index, opening the store would download the segment anyway.
    const staysCold = this.#keepsCold && cold !== undefined && index !== undefined
    if (staysCold) await expand(coldName(name), cold)
    else plan.advance(cold?.size ?? 0)
    for (const object of objects) {
      if (staysCold) plan.advance(object.size)
      else if (compressed) await this.#writeAsItIs(`${name}.zst`, await plan.fetch(object))
      else await expand(name, object)
    }
    for (const object of [...(index ? [{ ...index, name: indexName(name) }] : []), ...values]) {
      // A repair builds indexes itself, and must not lose a segment because one is missing.
      if (this.#selection === undefined) await expand(object.name, object)
      else plan.advance(object.size)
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
    { offset, length }: Range,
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

  async #writeAsItIs(name: string, bytes: Uint8Array): Promise<void> {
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
