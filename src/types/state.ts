// The application's key-value store, and snapshots of entities.
import type { Reading } from './reads.js'

/** A value of {@link Meta}. */
export interface MetaEntry {
  readonly name: string
  readonly value: unknown
}

/**
 * A durable key-value store for small values, such as settings, the position of an export or the last run of a job. Values are
 * JSON, and only the newest value of a name counts.
 *
 * @example
 * ```ts
 * import { Store } from 'tetralog'
 *
 * const store = await Store.memory()
 * await store.meta.set('lastReport', { month: '2026-11' })
 * console.log(await store.meta.get('lastReport')) // { month: '2026-11' }
 * await store.close()
 * ```
 */
export interface Meta {
  /**
   * Returns a value, or `undefined` if there is none.
   *
   * @throws {TetralogError} ERR_STATE_LOST if the value may have been lost with the state log, until it is set again.
   */
  get<T = unknown>(name: string): Promise<T | undefined>
  /**
   * Sets a value; `undefined` removes it. Resolves when it is synced to disk, with every event that was visible at the call.
   * The value is copied before the call returns.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, ERR_LIMIT_EXCEEDED above 48 MiB, ERR_READ_ONLY, ERR_DISK_FULL, ERR_IO,
   *   ERR_CLOSED.
   */
  set(name: string, value: unknown): Promise<void>
  /** Lists values in bytewise order of their names. */
  list(options?: { readonly prefix?: string | undefined }): Reading<MetaEntry>
}

/** A saved state of an entity. It is returned only while its event, and those below it, are in the log. */
export interface Snapshot<S = unknown> {
  readonly entity: string
  /** The name of the fold, or another one; `''` by default. */
  readonly name: string
  /** The revision of the fold; 1 by default. */
  readonly revision: number
  /** The version of the newest event that the state contains. */
  readonly version: number
  readonly state: S
  readonly metadata: unknown
  readonly savedAt: Date
}

/** A snapshot to save. State and metadata are anything that `structuredClone()` copies, except shared memory. */
export interface NewSnapshot {
  /** The version of the newest event that the state contains. */
  readonly version: number
  readonly state: unknown
  /** Data that the program can read without loading the state. */
  readonly metadata?: unknown
  /** Distinguishes several snapshots of an entity. Default: `''`. */
  readonly name?: string | undefined
  /** The revision of the code that built the state. Default: 1. */
  readonly revision?: number | undefined
}

/**
 * Saved states of entities. `load()` and `execute()` save them automatically, and keep only the newest. Those saved by `save()`
 * stay until they are deleted.
 *
 * @example
 * ```ts
 * import { Store } from 'tetralog'
 *
 * const store = await Store.memory()
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * await store.snapshots.save('order:1', { version: 0, state: { total: 3 } })
 * const snapshot = await store.snapshots.load<{ total: number }>('order:1')
 * console.log(snapshot?.version, snapshot?.state) // 0 { total: 3 }
 * await store.close()
 * ```
 */
export interface Snapshots {
  /**
   * Saves the state that an entity has at a version. Replaces the snapshot of the same name and version.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if the entity has no event of this version, or the state cannot be
   * copied; ERR_LIMIT_EXCEEDED above 48 MiB; ERR_READ_ONLY, ERR_DISK_FULL, ERR_IO, ERR_CLOSED.
   */
  save(entity: string, snapshot: NewSnapshot): Promise<void>
  /** Returns the newest snapshot of a name, up to a version; `undefined` if there is none. */
  load<S = unknown>(
    entity: string,
    options?: { readonly atMost?: number | undefined; readonly name?: string | undefined },
  ): Promise<Snapshot<S> | undefined>
  /** Lists snapshots without their states: by entity, then by name, the newest first. Default: of all entities and names. */
  list(
    entity?: string,
    options?: { readonly name?: string | undefined },
  ): Reading<Omit<Snapshot, 'state'>>
  /** Deletes snapshots of an entity: by default all, else those of a version or a name. Returns their number. */
  delete(
    entity: string,
    options?: { readonly version?: number | undefined; readonly name?: string | undefined },
  ): Promise<number>
}
