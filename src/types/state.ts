// The application's key-value store, and snapshots of entities.
import type { Reading } from './reads.js'

/** A named value in the {@link Meta} store. */
export interface MetaEntry {
  /** The name under which the value was set. */
  readonly name: string
  /** The JSON value. */
  readonly value: unknown
}

/**
 * A durable key-value store for small JSON values, such as settings or checkpoints. It keeps only the latest value for
 * each name. If you need compare-and-set, or a change that is atomic with events, use an entity instead.
 *
 * @example
 * ```ts
 * await store.meta.set('lastReport', { month: '2026-11' })
 * console.log(await store.meta.get('lastReport')) // { month: '2026-11' }
 * ```
 */
export interface Meta {
  /**
   * Returns a value, or `undefined` if there is none.
   *
   * @throws {TetralogError} `ERR_STATE_LOST` if the value may have been lost with a damaged state log. Setting the
   *   value clears this error.
   */
  get<T = unknown>(name: string): Promise<T | undefined>
  /**
   * Sets a value, or removes it if you pass `undefined`. Calls take effect in order, and concurrent ones share a disk
   * sync.
   *
   * It resolves when the value is on disk, together with every event that was visible at the call, whatever the store's
   * durability. A saved checkpoint therefore never points beyond the log.
   *
   * @param name A name of up to 64 KiB.
   * @param value A JSON value of up to 48 MiB. It is copied before the call returns.
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT`, `ERR_LIMIT_EXCEEDED`, `ERR_READ_ONLY`, `ERR_DISK_FULL`, `ERR_IO` or
   *   `ERR_CLOSED`.
   */
  set(name: string, value: unknown): Promise<void>
  /** Lists the values in bytewise order of their names, or only those whose names start with `prefix`. */
  list(options?: { readonly prefix?: string | undefined }): Reading<MetaEntry>
}

/**
 * A saved state of an entity. It is ignored once any event that it includes is deleted, redacted or no longer in the
 * log.
 */
export interface Snapshot<S = unknown> {
  /** The stream id. */
  readonly entity: string
  /** The name of the fold, or the name that was passed to `save()`, which is `''` by default. */
  readonly name: string
  /** The revision of the code that built the state. */
  readonly revision: number
  /** The version of the newest event that the state includes. */
  readonly version: number
  /** The saved state. */
  readonly state: S
  /** The metadata that was passed to `save()`. */
  readonly metadata: unknown
  /** When the snapshot was saved. */
  readonly savedAt: Date
}

/**
 * A snapshot to save. Its state and metadata may be anything that `structuredClone()` can copy, except shared memory.
 */
export interface NewSnapshot {
  /** The version of the newest event that the state includes. */
  readonly version: number
  /** The state to save. */
  readonly state: unknown
  /** Data about the snapshot, which `list()` returns without the state. */
  readonly metadata?: unknown
  /**
   * Distinguishes several kinds of snapshot of one entity. `load()` and `execute()` use a snapshot that has their
   * fold's name and revision, which is 1 for a fold without one. Default: `''`.
   */
  readonly name?: string | undefined
  /** The revision of the code that built the state. Default: 1. */
  readonly revision?: number | undefined
}

/**
 * Saves and loads the states of entities. You rarely need it, because {@link Store.load} and {@link Store.execute} save
 * snapshots of a named fold automatically. Use it to inspect or delete those, or to save states that your program
 * computes itself.
 *
 * @example
 * ```ts
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * await store.snapshots.save('order:1', { version: 0, state: { total: 3 } })
 * const snapshot = await store.snapshots.load<{ total: number }>('order:1')
 * console.log(snapshot?.version, snapshot?.state) // 0 { total: 3 }
 * ```
 */
export interface Snapshots {
  /**
   * Saves the state that an entity has at a version, replacing any snapshot with the same name and version. Unlike the
   * automatic snapshots of a fold, it is kept until you delete it.
   *
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if the entity has no event with this version, not even an
   *   expired one, or the state cannot be copied, or `revision` is left out although the fold of this name has another.
   *   `ERR_WRONG_EXPECTED_VERSION` if that fold has saved a snapshot of a later version, and so would ignore this one.
   *   `ERR_LIMIT_EXCEEDED` above 48 MiB. Also `ERR_READ_ONLY`, `ERR_DISK_FULL`, `ERR_IO` or `ERR_CLOSED`.
   */
  save(entity: string, snapshot: NewSnapshot): Promise<void>
  /**
   * Returns an entity's newest snapshot with a name, or `undefined` if there is none.
   *
   * @param entity The stream id.
   * @param options `name` is `''` by default. `atMost` is the highest version to consider.
   */
  load<S = unknown>(
    entity: string,
    options?: { readonly atMost?: number | undefined; readonly name?: string | undefined },
  ): Promise<Snapshot<S> | undefined>
  /**
   * Lists snapshots without their states. They are ordered by entity and then by name, with the newest first.
   *
   * @param entity Default: all entities.
   * @param options `name` limits the list to snapshots with that name.
   */
  list(
    entity?: string,
    options?: { readonly name?: string | undefined },
  ): Reading<Omit<Snapshot, 'state'>>
  /**
   * Deletes an entity's snapshots, and returns how many there were.
   *
   * @param entity The stream id.
   * @param options `version` and `name` limit which snapshots are deleted. Default: all of them.
   * @throws {TetralogError} `ERR_HISTORY_HIDDEN` if a state could not be rebuilt without the snapshot, because its
   *   events have expired. Delete the entity first.
   */
  delete(
    entity: string,
    options?: { readonly version?: number | undefined; readonly name?: string | undefined },
  ): Promise<number>
}
