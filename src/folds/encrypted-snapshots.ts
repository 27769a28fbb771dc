// Prevents an encrypted snapshot from becoming the only record of expired events. Erasing any one of its subjects makes
// it unreadable, which would then destroy other people's state too.
//
// This takes two checks. A retention rule spares the events needed to rebuild a saved snapshot, and a snapshot is not
// saved if some of its events have already expired.

import type { NativeNeededEvents } from '../core/addon/binding.js'
import { isOutdatedDecision } from '../core/errors/errors.js'
import { invariant } from '../core/errors/invariant.js'
import { Mutex } from '../core/loop/mutex.js'
import { resultBudget } from '../core/loop/turn-budget.js'
import type { KeepExisting, ValueSetter } from '../core/state/state-log.js'
import type { ExpiryStep } from './expiry-step.js'
import { fallbackOf, validHead } from './snapshots/encrypted.js'
import type { SnapshotSource } from './snapshots/expired.js'
import { expiryToken } from './snapshots/expired.js'
import { isKept } from './snapshots/replacing.js'
import {
  entityOfState,
  isDisplaced,
  isProvisional,
  type SavedHead,
  type StateKey,
} from './snapshots/saved-states.js'

/** How many snapshots are passed to the engine at once. Each call scans all events that are due to expire. */
const PAGE = 1024

type NeededEvents = NativeNeededEvents & { readonly fold: string }

type Write = (setter: ValueSetter, unless?: KeepExisting) => Promise<void>

export class EncryptedSnapshots {
  readonly #context: SnapshotSource
  /** Serialises the decision to save a snapshot with the expiry of events. */
  readonly #mutex = new Mutex()
  /** Saves that have passed their check, but are not stored yet. */
  readonly #writes = new Set<Promise<void>>()

  constructor(context: SnapshotSource) {
    this.#context = context
  }

  /** Spares the events that are needed to rebuild encrypted snapshots, then calls `hide` to expire the rest. */
  spareAndHide(step: ExpiryStep, hide: () => Promise<number>): Promise<number> {
    const { expiry, isDeadline } = step
    return this.#mutex.run(async () => {
      await Promise.allSettled(this.#writes)
      const keys = isDeadline ? [] : ((await expiry.encryptedSnapshots()) as StateKey[])
      for (let from = 0; from < keys.length; from += PAGE) {
        const states: NeededEvents[] = []
        for (const key of keys.slice(from, from + PAGE)) {
          if (resultBudget.isSpent()) await resultBudget.nextTurn()
          const state = await this.#neededEvents(key)
          if (state !== undefined) states.push(state)
        }
        const isSpared = await expiry.spareNeeded(states)
        for (const [nth, { fold }] of states.entries()) if (isSpared[nth]) report(step, fold)
      }
      // The rule may not have seen a snapshot that is still being written, and would not have spared its events.
      invariant(this.#writes.size === 0, 'no encrypted snapshot is being saved while events expire')
      return hide()
    })
  }

  /**
   * Returns the events needed to rebuild a snapshot, or undefined if it is outdated or can no longer be rebuilt anyway.
   */
  async #neededEvents(key: StateKey): Promise<NeededEvents | undefined> {
    const head = isDisplaced(key) ? undefined : await validHead(this.#context, key)
    if (head === undefined) return undefined
    const entity = entityOfState(key) as string
    const { plain, missing } = await fallbackOf(this.#context, entity, head)
    if (missing >= 0) return undefined
    const after = plain !== undefined && isUsableAsFallback(plain, head) ? plain.version : -1
    const needs = { facts: head.facts && [...head.facts], unrelated: [] }
    return { entity, after, last: head.version, needs, fold: head.name }
  }

  /**
   * Saves a snapshot with `write`. Does nothing if it contains expired events that no saved snapshot covers, or if
   * `unless` prefers the stored one.
   */
  async save(key: StateKey, head: SavedHead, unless: KeepExisting, write: Write) {
    const { state } = this.#context
    if (state.isReplicated) return this.#saveOnNode(key, head, unless, write)
    // The mutex is released before the write finishes, so that concurrent saves can share a sync.
    const [written] = await this.#mutex.run(async () => {
      if (await this.#wouldHoldExpired(key, head)) return []
      const written = write(state, unless)
      const forget = () => this.#writes.delete(written)
      this.#writes.add(written)
      written.then(forget, forget)
      return [written]
    })
    await written
  }

  /**
   * Any node may apply a rule, so a local mutex is not enough. The engine refuses whichever comes second: the snapshot,
   * or the rule's tombstone.
   */
  async #saveOnNode(key: StateKey, head: SavedHead, unless: KeepExisting, write: Write) {
    const { state } = this.#context
    for (;;) {
      const expiry = await expiryToken(state)
      const present = await state.get('snapshot', key)
      if (
        (await isKept(this.#context, present, unless)) ||
        (await this.#wouldHoldExpired(key, head))
      )
        return
      const tokens = [expiry, { kind: 'snapshot', name: key, value: present } as const]
      try {
        return await write({
          set: (kind, name, value, dependsOn) =>
            state.commit([{ kind, name, value, dependsOn }], tokens),
        })
      } catch (error) {
        if (!isOutdatedDecision(error)) throw error
      }
    }
  }

  /**
   * Whether a new snapshot would become the only record of expired events. If the stored snapshot is already their only
   * record, as earlier releases allowed, it may be replaced, so that the entity can still be loaded.
   */
  async #wouldHoldExpired(key: StateKey, head: SavedHead): Promise<boolean> {
    if (!this.#context.session.native.hasExpired) return false
    const { missing } = await fallbackOf(this.#context, entityOfState(key) as string, head)
    return missing >= 0 && missing > ((await validHead(this.#context, key))?.version ?? -1)
  }
}

function report(step: ExpiryStep, fold: string): void {
  const reason = `the fold '${fold}' has them only in encrypted snapshots, which an erasure would make unreadable. If it needs only clear fields, set decrypt: false on it.`
  step.report({ name: fold, reason, isCurrent: () => true })
}

/**
 * Whether the fold is certain to accept its plain snapshot, which may predate a change to the fold. The writer cannot
 * know whether the fold has an `upgrade`, so it assumes that there is none.
 */
function isUsableAsFallback(plain: SavedHead, { revision, facts, savedAt }: SavedHead): boolean {
  const hasFact = (fact: string): boolean => plain.facts?.includes(fact) === true
  const hasFacts = plain.facts === undefined || facts?.every(hasFact) === true
  return (
    !isProvisional(plain) && plain.revision >= revision && (hasFacts || plain.savedAt >= savedAt)
  )
}
