// Keeps an encrypted snapshot from becoming the only holder of expired events, because erasing one person would then destroy the
// state of another. A rule spares the events of a snapshot that is saved, and a snapshot is not saved after a rule took its events.

import { isOutdatedDecision } from '../../base/errors.js'
import { Mutex } from '../../base/loop/mutex.js'
import { answering } from '../../base/loop/turn-budget.js'
import { warn } from '../../base/warnings.js'
import { entityOfState, type SavedHead, type StateKey } from '../../log/state/saved-states.js'
import type { Unless, ValueSetter } from '../../log/state/state-log.js'
import type { NativeExpiry, NativeNeededEvents } from '../../native/binding.js'
import { fallbackOf, type SnapshotSource, validHead } from '../snapshots/encrypted.js'
import { expiryToken } from '../snapshots/expired.js'

/** Snapshots whose events are spared in one call, which goes through all waiting events. */
const PAGE = 1024

type Write = (setter: ValueSetter, unless?: Unless) => Promise<void>

export class EncryptedSnapshots {
  readonly #open: SnapshotSource
  /** Decisions to save, and events that are being hidden, one after the other. */
  readonly #mutex = new Mutex()
  /** Saves that are decided, and not yet stored. */
  readonly #writes = new Set<Promise<void>>()
  readonly #warned = new Set<string>()

  constructor(open: SnapshotSource) {
    this.#open = open
  }

  /** Spares the events from which the snapshots would be made again, and lets `hide` take the others. */
  spareAndHide(rule: string, expiry: NativeExpiry, hide: () => Promise<number>): Promise<number> {
    return this.#mutex.run(async () => {
      await Promise.allSettled(this.#writes)
      const keys = (await expiry.encryptedSnapshots()) as StateKey[]
      for (let from = 0; from < keys.length; from += PAGE) {
        const states: NativeNeededEvents[] = []
        for (const key of keys.slice(from, from + PAGE)) {
          if (answering.isSpent()) await answering.nextTurn()
          const state = await this.#needs(key)
          if (state !== undefined) states.push(state)
        }
        const isSpared = await expiry.spareNeeded(states)
        for (const [nth, state] of states.entries()) if (isSpared[nth]) this.#warn(rule, state)
      }
      return hide()
    })
  }

  /** Returns undefined if the snapshot is of no use, or if its state could not be made again anyway. */
  async #needs(key: StateKey): Promise<NativeNeededEvents | undefined> {
    const head = await validHead(this.#open, key)
    if (head === undefined) return undefined
    const entity = entityOfState(key) as string
    const { plain, missing } = await fallbackOf(this.#open, entity, head)
    if (missing >= 0) return undefined
    const after = plain !== undefined && canStandIn(plain, head) ? plain.version : -1
    const needs = { snapshot: head.name, facts: head.facts && [...head.facts], unrelated: [] }
    return { entity, after, last: head.version, needs }
  }

  /** Saves a snapshot with `write`, unless it has expired events that no saved one has, or `unless` keeps the present one. */
  async save(key: StateKey, head: SavedHead, unless: Unless | undefined, write: Write) {
    const { state } = this.#open
    if (state.hasRivals) return this.#saveOnNode(key, head, unless, write)
    // The lock is not held while the value is written, so that saves share their syncs.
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

  /** Any node may apply a rule. The engine refuses whichever comes second, the snapshot or the rule's tombstone. */
  async #saveOnNode(key: StateKey, head: SavedHead, unless: Unless | undefined, write: Write) {
    const { state } = this.#open
    for (;;) {
      const expiry = await expiryToken(state)
      const present = await state.get('snapshot', key)
      if ((present && (await unless?.(present))) || (await this.#wouldHoldExpired(key, head)))
        return
      const tokens = [expiry, { kind: 'snapshot', name: key, value: present } as const]
      try {
        return await write({
          set: (kind, name, value, restsOn) =>
            state.commit([{ kind, name, value, restsOn }], tokens),
        })
      } catch (error) {
        if (!isOutdatedDecision(error)) throw error
      }
    }
  }

  /** Earlier releases have left snapshots that alone hold expired events. These may be replaced, so that their entities keep loading. */
  async #wouldHoldExpired(key: StateKey, head: SavedHead): Promise<boolean> {
    if (!this.#open.session.native.hasExpired) return false
    const { missing } = await fallbackOf(this.#open, entityOfState(key) as string, head)
    return missing >= 0 && missing > ((await validHead(this.#open, key))?.version ?? -1)
  }

  #warn(rule: string, { needs: { snapshot: fold } }: NativeNeededEvents): void {
    const key = `${rule}\0${fold}`
    if (this.#warned.has(key)) return
    this.#warned.add(key)
    warn(
      'TETRALOG_RETENTION_WAITS',
      `The retention rule '${rule}' keeps events that the fold '${fold}' needs, because its snapshots of them are encrypted, and an erasure would make these unreadable. If the fold needs only clear fields, give it decrypt: false.`,
    )
  }
}

/** Whether a fold is sure to use its plain snapshot, which may be from before it was changed. Only it knows of an `upgrade`. */
function canStandIn(plain: SavedHead, { revision, facts, savedAt }: SavedHead): boolean {
  const isAbout = (fact: string): boolean => plain.facts?.includes(fact) === true
  const hasFacts = plain.facts === undefined || facts?.every(isAbout) === true
  return plain.revision >= revision && (hasFacts || plain.savedAt >= savedAt)
}
