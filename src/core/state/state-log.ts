// The state log stores small durable values by name, such as snapshots, consumer checkpoints and retention rules. The
// engine keeps them in a second log inside the store (crates/core/src/state). This class reads them, and queues writes
// so that they keep their order and share syncs. See docs/internals/state.md.

import type { Engine } from '../addon/engine.js'
import type { FencingToken, NewValue, StateKind } from '../calls/writer.js'
import {
  fromNative,
  hasCode,
  isOutdatedDecision,
  isStateLost,
  isWriterUnavailable,
  mayBeWritten,
  stateLost,
} from '../errors/errors.js'
import { rejectTraced } from '../errors/rejection.js'
import type { Session } from '../read/session.js'
import { SIZES } from '../sizes.js'

export interface StateEntry {
  readonly name: string
  readonly value: Uint8Array
}

/** A listed value. `value` is undefined if it was lost. */
export interface ListedEntry {
  readonly name: string
  readonly value: Uint8Array | undefined
}

/** The state log itself, or the result of `fenced()`, whose writes are conditional on a fencing token. */
export type ValueSetter = Pick<StateLog, 'set'>

/** Sets values atomically. */
export type SetValues = (
  values: readonly NewValue[],
  fencingTokens: readonly FencingToken[],
) => Promise<void>

/**
 * Called just before a write, with the stored value. If it returns true, that value stays and the write is skipped.
 * `read` returns another value of the same kind, including the effect of earlier writes in the queue.
 */
export type KeepExisting = (
  present: Uint8Array | undefined,
  read: (name: string) => Promise<Uint8Array | undefined>,
) => Promise<boolean>

/** A queued write, whose values are set atomically. */
interface Write {
  readonly values: readonly NewValue[]
  readonly fencingTokens: readonly FencingToken[]
  /** Decides from the stored counterpart of the first value whether the whole write is skipped. */
  readonly unless?: KeepExisting | undefined
  resolve(value?: PromiseLike<never>): void
}

/** The maximum size of the writes that are combined into one commit. A larger write is committed alone. */
const COMMIT_BYTES = 8 << 20

/**
 * The name of the `node` value that fences every conditional write. It holds the deletion epoch at which the last purge
 * began.
 */
const PURGE = 'purge'

const NAMES_AT_ONCE = 1024

/** What the engine's `snapshotNow` returns if there is no such state. */
const ABSENT = -2

const isIntact = (entry: ListedEntry): entry is StateEntry => entry.value !== undefined

/** Ignores ERR_STATE_LOST, so that a lost value counts as absent and can be replaced. */
function ignoreLoss(error: unknown): undefined {
  if (!isStateLost(fromNative(error))) throw error
}

export class StateLog {
  /** Set while a bucket keeps restore points of the store. See unchanged.ts. */
  skipsUnchanged = false
  /** Whether other nodes also set values, so that ordering writes in this process is not enough to prevent races. */
  readonly isReplicated: boolean
  /** Counts the commits of this object that have ended, whether or not they succeeded. */
  commits = 0
  readonly #session: Session
  readonly #native: Engine
  readonly #setValues: SetValues
  #waiting: Write[] = []
  #writing: Promise<void> | undefined
  /**
   * The values that `replace()` is working on. Any other write to such a value removes its entry, which makes
   * `replace()` compare the value again.
   */
  readonly #replacing = new Set<Pick<NewValue, 'kind' | 'name'>>()

  constructor(session: Session, setValues: SetValues, isReplicated = false) {
    this.isReplicated = isReplicated
    this.#session = session
    this.#native = session.native
    this.#setValues = setValues
  }

  /**
   * Returns a value, or undefined if there is none. Rejects with ERR_STATE_LOST if a value of the kind `meta`,
   * `consumer`, `retention` or `model` may have been lost with the state log, until the next `set` of its name.
   */
  async get(kind: StateKind, name: string): Promise<Uint8Array | undefined> {
    this.#session.refuseIfClosed()
    try {
      return (await this.#native.stateGet(kind, name)) ?? undefined
    } catch (error) {
      throw fromNative(error)
    }
  }

  /** Returns several values like `get`, in far less time than a call for each. */
  async getMany(kind: StateKind, names: readonly string[]): Promise<(Uint8Array | undefined)[]> {
    this.#session.refuseIfClosed()
    const values: (Uint8Array | undefined)[] = []
    try {
      while (values.length < names.length) {
        const next = names.slice(values.length, values.length + NAMES_AT_ONCE)
        for (const value of await this.#native.stateGetMany(kind, next))
          values.push(value ?? undefined)
      }
      return values
    } catch (error) {
      throw fromNative(error)
    }
  }

  /** Returns the position that a value depends on, or -1. Only the writer can call this. */
  dependsOn(kind: StateKind, name: string): Promise<number> {
    return this.#session.addon.stateDependsOn(kind, name).catch((error: unknown) => {
      throw fromNative(error)
    })
  }

  /** Reads a saved state like `get`, but synchronously. Returns null if the read would have to wait. */
  snapshotNow(name: string): Uint8Array | undefined | null {
    const { native } = this.#session
    if (native.snapshotNow === undefined) return null
    const { answer } = this.#session
    const length = native.snapshotNow(name, answer)
    if (length >= 0) return answer.slice(0, length)
    return length === ABSENT ? undefined : null
  }

  /**
   * Sets a value, or removes it if it is undefined. The change is durable when this resolves, and the bytes must not be
   * modified until then. Writes take effect in the order of the calls, and queued ones share a sync.
   *
   * `dependsOn` is the position of the newest event that the value was derived from, or -1. The log is first synced up to
   * that position. If the log ever loses that event, the value is lost too.
   */
  set(
    kind: StateKind,
    name: string,
    value: Uint8Array | undefined,
    dependsOn: number,
    unless?: KeepExisting,
    together: readonly NewValue[] = [],
  ): Promise<void> {
    return this.#queue({
      values: [{ kind, name, value, dependsOn }, ...together],
      fencingTokens: [],
      unless,
    })
  }

  /** Like `set`, for a call that was made before the store began to close. */
  setAccepted(value: NewValue): Promise<void> {
    return this.#queue({ values: [value], fencingTokens: [] }, true)
  }

  /**
   * Sets values like `set`, but atomically. On a node, it rejects if the value of a fencing token has changed.
   * `isOutdatedDecision()` recognises that error.
   */
  commit(values: readonly NewValue[], fencingTokens: readonly FencingToken[]): Promise<void> {
    if (values.length === 0) return Promise.resolve()
    return this.#queue({ values, fencingTokens: this.isReplicated ? fencingTokens : [] })
  }

  /** Returns a `set` that rejects like `commit()` if another node has changed the fencing token's value. */
  fenced(fencingToken: FencingToken | undefined): ValueSetter {
    if (fencingToken === undefined || !this.isReplicated) return this
    return {
      set: (kind, name, value, dependsOn) =>
        this.commit([{ kind, name, value, dependsOn }], [fencingToken]),
    }
  }

  /**
   * Updates a value that depends on no event. `next` computes it from the current one, and is called again after a
   * conflict with another node. Returns the final value.
   */
  async change(
    kind: StateKind,
    name: string,
    next: (present: Uint8Array | undefined) => Uint8Array | undefined,
  ): Promise<Uint8Array | undefined> {
    for (;;) {
      const present = await this.get(kind, name).catch(ignoreLoss)
      const value = next(present)
      if (
        value === present ||
        (await this.#setInPlaceOf(present, { kind, name, value, dependsOn: -1 }))
      )
        return value
    }
  }

  /**
   * Fences the conditional writes of all nodes. A write whose `unless` was evaluated before its node knew of the
   * deletions up to this epoch then fails, and is evaluated again.
   */
  async beginPurge(deletionEpoch: number): Promise<void> {
    if (!this.isReplicated || deletionEpoch === 0) return
    const value = Buffer.from(String(deletionEpoch))
    await this.change('node', PURGE, (present) =>
      present && value.equals(present) ? present : value,
    )
  }

  async #purgeToken(): Promise<FencingToken> {
    const value = await this.#native.stateGet('node', PURGE).catch(ignoreLoss)
    return { kind: 'node', name: PURGE, value: value ?? undefined }
  }

  /** Sets a value whose stored form is expected to be `present`. Returns false if another node has changed it. */
  async #setInPlaceOf(
    present: Uint8Array | undefined,
    { kind, name, value, dependsOn }: NewValue,
  ): Promise<boolean> {
    try {
      await this.fenced({ kind, name, value: present }).set(kind, name, value, dependsOn)
      return true
    } catch (error) {
      if (isOutdatedDecision(error)) return false
      throw error
    }
  }

  #queue(write: Omit<Write, 'resolve'>, isAccepted = false): Promise<void> {
    return new Promise((resolve) => {
      if (!isAccepted) this.#session.refuseIfClosed()
      for (const one of this.#replacing)
        if (write.values.some(({ kind, name }) => kind === one.kind && name === one.name))
          this.#replacing.delete(one)
      this.#waiting.push({ ...write, resolve })
      this.#writing ??= this.#writeAll()
    })
  }

  /**
   * Replaces or removes a value if it still equals `before`, and returns whether it did. The new value keeps the old
   * one's `dependsOn`.
   */
  async replace(
    kind: StateKind,
    name: string,
    before: Uint8Array,
    value: Uint8Array | undefined,
  ): Promise<boolean> {
    const own = { kind, name }
    try {
      for (;;) {
        this.#replacing.add(own)
        await this.settled()
        const present = await this.get(kind, name)
        if (present === undefined || Buffer.compare(present, before) !== 0) return false
        const dependsOn = await this.dependsOn(kind, name)
        if (this.#replacing.has(own))
          return await this.#setInPlaceOf(before, { kind, name, value, dependsOn })
      }
    } catch (error) {
      throw fromNative(error)
    } finally {
      this.#replacing.delete(own)
    }
  }

  /**
   * Lists the values whose names begin with a prefix, in the order of their names as UTF-8. Lost values are left out.
   */
  async *list(kind: StateKind, prefix: string): AsyncGenerator<readonly StateEntry[], void> {
    for await (const page of this.find(kind, prefix)) yield page.filter(isIntact)
  }

  /** Like `list()`, but rejects with ERR_STATE_LOST at the end if any value is lost. */
  async *listAll(kind: StateKind, prefix: string): AsyncGenerator<readonly StateEntry[], void> {
    let lost: ListedEntry | undefined
    for await (const page of this.find(kind, prefix)) {
      lost ??= page.find(({ value }) => value === undefined)
      yield page.filter(isIntact)
    }
    if (lost !== undefined) throw stateLost(lost.name)
  }

  /**
   * Like `list()`, but includes the names of lost values. If values with unknown names may be lost, the last entry has
   * the prefix as its name.
   */
  async *find(kind: StateKind, prefix: string): AsyncGenerator<readonly ListedEntry[], void> {
    const refuseOtherLog = this.#session.pinLog()
    let after: string | undefined
    do {
      this.#session.refuseIfClosed()
      refuseOtherLog()
      const page = await this.#native.stateList(kind, prefix, after).catch((error: unknown) => {
        throw fromNative(error)
      })
      const { names, values } = page
      yield names.map((name, nth) => ({ name, value: values[nth] ?? undefined }))
      after = page.next
    } while (after !== undefined)
  }

  /** Resolves when all queued writes have succeeded or failed. */
  async settled(): Promise<void> {
    await this.#writing
  }

  async #writeAll(): Promise<void> {
    // Calls of the same turn are written together.
    await undefined
    while (this.#waiting.length > 0) {
      const taken = this.#take()
      const due = taken.some(({ unless }) => unless) ? await this.#withoutSkipped(taken) : taken
      if (due.length > 0) await this.#write(due)
    }
    this.#writing = undefined
  }

  /** Dequeues the writes for the next commit. */
  #take(): readonly Write[] {
    let bytes = 0
    const end = this.#waiting.findIndex(({ values }, nth) => {
      for (const { value } of values) bytes += value?.length ?? 0
      return nth > 0 && (bytes > COMMIT_BYTES || nth === SIZES.commitValues)
    })
    return this.#waiting.splice(0, end < 0 ? this.#waiting.length : end)
  }

  /**
   * Evaluates each write's `unless`. Resolves the writes that are skipped, rejects those whose check fails, and returns
   * the others.
   */
  async #withoutSkipped(writes: readonly Write[]): Promise<Write[]> {
    const due: Write[] = []
    const newest = new Map<string, NewValue>()
    // Returns undefined if the present value stays.
    const decide = async (write: Write): Promise<Write | undefined> => {
      const { values, unless } = write
      if (unless === undefined) return write
      const { kind, name } = values[0] as NewValue
      const read = async (name: string): Promise<Uint8Array | undefined> => {
        const before = newest.get(`${kind} ${name}`)
        if (before !== undefined) return before.value
        return (await this.#native.stateGet(kind, name).catch(ignoreLoss)) ?? undefined
      }
      const fences = this.isReplicated ? [await this.#purgeToken()] : []
      const value = await read(name)
      if (await unless(value, read)) return undefined
      const isFenced = this.isReplicated && !newest.has(`${kind} ${name}`)
      return { ...write, fencingTokens: isFenced ? [...fences, { kind, name, value }] : fences }
    }
    for (const write of writes) {
      const decided = await decide(write).catch((error: unknown) =>
        rejectTraced(write.resolve, fromNative(error)),
      )
      if (decided === undefined) write.resolve()
      else {
        due.push(decided)
        for (const one of write.values) newest.set(`${one.kind} ${one.name}`, one)
      }
    }
    return due
  }

  async #write(writes: readonly Write[]): Promise<void> {
    try {
      await this.#setValues(
        writes.flatMap(({ values }) => values),
        writes.flatMap(({ fencingTokens }) => fencingTokens),
      ).finally(() => this.commits++)
      for (const { resolve } of writes) resolve()
    } catch (thrown) {
      const error = fromNative(thrown)
      // If nothing was stored and the cause is not an outage, retry the writes one by one, so that each gets its own
      // outcome.
      const isOwn =
        !isWriterUnavailable(error) && !hasCode(error, 'ERR_JOURNAL') && !mayBeWritten(error)
      const isDecidedAgain = writes[0]?.unless !== undefined && isOutdatedDecision(error)
      if (writes.length > 1 ? isOwn : isDecidedAgain) {
        // Each `unless` is evaluated again, against the result of the earlier writes.
        for (const write of writes) {
          for (const again of await this.#withoutSkipped([write])) await this.#write([again])
        }
      } else for (const { resolve } of writes) rejectTraced(resolve, fromNative(thrown))
    }
  }
}
