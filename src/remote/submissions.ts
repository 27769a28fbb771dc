// Passes already packed submissions, usually from other processes, to the engine, and returns each one's outcomes to
// its sender. Every append that a server or the writer of a shared directory has received passes through here.

import { attach, type NativeDeclaration, type NativeStore } from '../core/addon/binding.js'
import { OUTCOME } from '../core/addon/layouts.js'
import { endsOf, hasConditions } from '../core/append/packed.js'
import { hasError, Outcomes, withReasons } from '../core/append/receipt.js'
import type { WriterContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { closed } from '../core/errors/errors.js'
import { nextTick, parseJson, perProcess, type Weak, weakRef } from '../core/loop/platform.js'
import { type Refusals, refusalsIn, refusePlaintext } from '../personal/append/admission.js'
import { DeclarationHistory } from '../personal/read/declaration-history.js'
import { LoneAppends } from './lone-appends.js'

/** A submission that is still waiting for outcomes. */
interface PendingSubmission {
  left: number
  readonly parts: Uint8Array[]
  readonly refusals: Refusals | undefined
  resolve(outcomes: Uint8Array): void
  reject(error: unknown): void
}

const NOTHING = new Uint8Array(0)
/** A longer append would keep this thread busy for longer than a sync does. */
const MAX_LONE_BYTES = 64 << 10
/** The size of an outcome for one entity. */
const OUTCOME_BYTES = 64

/**
 * Returns the outcomes to send back for a submission, or undefined if the store closed before it had accepted all the
 * appends.
 */
function forSender(outcomes: Uint8Array, refusals: Refusals | undefined): Uint8Array | undefined {
  if (hasError(outcomes, 'ERR_CLOSED')) return undefined
  return refusals ? withReasons(outcomes, refusals.errors) : outcomes
}

/** Keeps objects with pending submissions from being collected: a store that is still opening has no other owner. */
const waiting = perProcess(() => new Set<Submissions>())

export class Submissions {
  readonly #key: () => string
  /** A separate handle on the store, so that the outcomes of the program's own appends do not arrive here. */
  #native: NativeStore | null | undefined
  readonly #pending: PendingSubmission[] = []
  /**
   * A cached copy of the store's declaration of personal data. `changes` is the addon's change counter, which shows
   * whether the copy is outdated.
   */
  #declaration = { changes: 0, history: new DeclarationHistory() }
  readonly #lone = new LoneAppends()
  #isNode: boolean | undefined

  /** `key` returns the key under which the store is attached. It is called on first use. */
  constructor(key: () => string) {
    this.#key = key
  }

  /** The native store, or null if it is not open in this process. */
  get native(): NativeStore | null {
    if (this.#native === undefined)
      this.#native = attach(this.#key(), Submissions.#weakCallback(weakRef(this)))
    return this.#native
  }

  /**
   * Creates the callback for outcomes. The engine holds the callback, so a strong reference to this object, which holds
   * the engine, would keep both from being collected.
   */
  static #weakCallback(own: Weak<Submissions>): (bytes: Uint8Array) => void {
    return (bytes) => {
      const kept = own.deref()
      if (kept !== undefined) kept.#receive(bytes)
    }
  }

  /**
   * Submits appends, and returns their packed outcomes. Rejects with ERR_CLOSED if the store closed before it had
   * accepted all of them.
   */
  append(submission: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const { native } = this
      if (native === null) throw closed()
      const left = endsOf(submission).length
      if (left === 0) return resolve(NOTHING)
      const isAlone =
        left === 1 && this.#pending.length === 0 && submission.length <= MAX_LONE_BYTES
      if (this.#lone.begin(isAlone, () => this.#needsOnlySync(native, submission)))
        return resolve(this.#commitHere(native, submission))
      this.#pending.push({
        left,
        parts: [],
        refusals: this.#submit(native, submission),
        resolve,
        reject,
      })
      if (this.#pending.length === 1) waiting.add(this)
    })
  }

  /**
   * Whether committing an append would wait only for the disk. It could also have to wait for a node's journal, for a
   * cold segment in the bucket, for the appends of other threads, or for a search of the log by its own conditions.
   */
  #needsOnlySync(native: NativeStore, append: Uint8Array): boolean {
    this.#isNode ??= (parseJson(native.info()) as { readonly isNode: boolean }).isNode
    if (this.#isNode || native.hasCold || !native.isWriterIdle()) return false
    return !hasConditions(append) || native.costlyConditions(append).length === 0
  }

  #commitHere(native: NativeStore, append: Uint8Array): Uint8Array {
    const refusals = refusalsIn(append, this.#currentHistory(native), native)
    const outcome = forSender(
      this.#appendBlocking(native, refusals?.submission ?? append),
      refusals,
    )
    this.#lone.end()
    if (outcome === undefined) throw closed()
    return outcome
  }

  #submit(native: NativeStore, submission: Uint8Array): Refusals | undefined {
    for (;;) {
      const { changes, history } = this.#declaration
      const refusals = refusalsIn(submission, history, native)
      const changed = native.submitUnlessChanged(refusals?.submission ?? submission, changes)
      if (changed === null) return refusals
      this.#adopt(changed)
    }
  }

  /** Appends while blocking the thread, and returns the packed outcome. */
  appendSync(append: Uint8Array): Uint8Array | null {
    const { native } = this
    if (native === null) return null
    refusePlaintext(append, this.#currentHistory(native), native)
    return this.#appendBlocking(native, append)
  }

  /** Commits an append that was checked against `#currentHistory()`, and waits for its outcome. */
  #appendBlocking(native: NativeStore, append: Uint8Array): Uint8Array {
    // A buffer from Node's pool is much cheaper than an array that the addon allocates.
    const buffer = Buffer.allocUnsafe(OUTCOME_BYTES)
    const outcome =
      native.appendSync(append, buffer) ?? buffer.subarray(0, buffer.readUInt32LE(OUTCOME.length))
    // If the declaration changed during the commit, the append was checked against an outdated version. A lock cannot
    // prevent that, because a node's `appendSync()` needs the thread that changes the declaration.
    if (native.changedDeclaration(this.#declaration.changes) !== null) native.noteUnverified()
    return outcome
  }

  #currentHistory(native: NativeStore): DeclarationHistory {
    const changed = native.changedDeclaration(this.#declaration.changes)
    if (changed !== null) this.#adopt(changed)
    return this.#declaration.history
  }

  #adopt({ changes, text }: NativeDeclaration): void {
    this.#declaration = { changes, history: new DeclarationHistory(text) }
  }

  #receive(bytes: Uint8Array): void {
    this.#lone.end()
    const outcomes = new Outcomes(bytes)
    for (
      let first = this.#pending[0];
      first !== undefined && !outcomes.atEnd;
      first = this.#pending[0]
    ) {
      const start = outcomes.offset
      for (; first.left > 0 && !outcomes.atEnd; first.left--) outcomes.next()
      first.parts.push(bytes.subarray(start, outcomes.offset))
      if (first.left > 0) break
      this.#pending.shift()
      const own =
        first.parts.length === 1 ? (first.parts[0] as Uint8Array) : Buffer.concat(first.parts)
      const sent = forSender(own, first.refusals)
      if (sent === undefined) first.reject(closed())
      else first.resolve(sent)
    }
    if (this.#pending.length === 0) waiting.delete(this)
    nextTick(this.#endSeries)
  }

  /** Tells the engine to stop waiting for further appends from the senders that just received outcomes. */
  readonly #endSeries = (): void => {
    try {
      this.#native?.submit(NOTHING, false)
    } catch {
      // The store is closed, so the engine is not waiting.
    }
  }

  /** Detaches from the store, and rejects the submissions that are still waiting. */
  close(): void {
    this.#native?.detach()
    this.#native = null
    waiting.delete(this)
    for (const { reject } of this.#pending.splice(0)) reject(closed())
  }
}

export const submissions = perStore(
  ({ addon }: WriterContext) => new Submissions(() => addon.key()),
)
