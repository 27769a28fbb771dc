// Leases give one node at a time the right to a name. A lease is a value in the state log, and every write made under
// it is conditional on that value, its fencing token. So a node that has lost its lease cannot change anything, however
// late it finds out.

import type { FencingToken } from '../core/calls/writer.js'
import { isOutdatedDecision } from '../core/errors/errors.js'
import { aborted } from '../core/loop/abort.js'
import { Locks } from '../core/loop/locks.js'
import { within } from '../core/loop/time.js'
import { decodeRecord, encodeRecord } from '../core/state/records.js'
import type { StateLog } from '../core/state/state-log.js'
import { randomId } from './items.js'
import type { Members } from './members.js'

export const LEASES = 'claim/'
export const CONSUMER_LEASES = 'consumer/'
/** How often a node that waits for a lease checks whether the holder has gone silent. */
const POLL_MS = 500

interface LeaseRecord {
  readonly node: string
  readonly run: string
  /** A random id, which is new each time the lease is acquired. */
  readonly lease: string
}

/** A lease that this node holds. */
export interface NodeLease {
  readonly fencingToken: FencingToken
  /** Aborted when the lease is preempted, or another node takes it over. */
  readonly lost: AbortSignal
  /** Releases the lease once its last user on this node has called this. Never rejects. */
  release(): Promise<void>
}

interface HeldLease {
  readonly fencingToken: FencingToken
  readonly lost: AbortController
  users: number
}

export interface LeasesOptions {
  readonly state: StateLog
  readonly members: Members
  /** Returns when this node was last up to date with the journal. */
  currentAt(): number
  /** Resolves once the journal has a recent report from this node, so that the others consider it alive. */
  reported(): Promise<void>
  catchUp(): Promise<void>
}

export class LeaseManager {
  readonly #options: LeasesOptions
  readonly #held = new Map<string, HeldLease>()
  readonly #locks = new Locks()
  readonly #listeners = new Set<(name: string) => void>()

  constructor(options: LeasesOptions) {
    this.#options = options
  }

  get hasAny(): boolean {
    return this.#held.size > 0
  }

  /** Whether this node holds any lease, or is acquiring one. */
  get mayHoldAny(): boolean {
    return this.hasAny || this.#locks.isAnyLocked
  }

  /** Whether this node holds a lease. Other nodes can see that before `take()` has resolved, so this waits for it. */
  async holds(name: string): Promise<boolean> {
    return this.#held.has(name) || this.#locks.run(name, async () => this.#held.has(name))
  }

  /** Returns the fencing token of a lease that this node holds. */
  fencingTokenOf(name: string): FencingToken | undefined {
    return this.#held.get(name)?.fencingToken
  }

  /** Returns the id of a lease, whichever node holds it. */
  async idOf(name: string): Promise<string | undefined> {
    const value = await this.#options.state.get('node', LEASES + name)
    return value && (decodeRecord(value) as LeaseRecord).lease
  }

  /** Returns the id of the lease if another live node holds it, and undefined otherwise. */
  async heldElsewhere(name: string): Promise<string | undefined> {
    return this.#liveLease(await this.#options.state.get('node', LEASES + name))
  }

  /** Returns the id of the holder if another live node holds the lease, and undefined otherwise. */
  async nodeOf(name: string): Promise<string | undefined> {
    const value = await this.#options.state.get('node', LEASES + name)
    return value && this.#liveLease(value) && (decodeRecord(value) as LeaseRecord).node
  }

  #liveLease(value: Uint8Array | undefined): string | undefined {
    if (value === undefined) return undefined
    const { members, currentAt } = this.#options
    const { node, run, lease } = decodeRecord(value) as LeaseRecord
    return run === members.run || members.isGone(node, run, currentAt()) ? undefined : lease
  }

  /**
   * Acquires a lease, or shares it if this node holds it. Returns undefined if another node does. With `preempt`, the
   * lease is always a new one, and the holder of the old one loses it.
   */
  take(name: string, { preempt = false } = {}): Promise<NodeLease | undefined> {
    return this.#locks.run(name, async () => {
      if (preempt) this.#lose(name)
      const held = this.#held.get(name) ?? (await this.#acquire(name, preempt))
      if (held === undefined) return undefined
      held.users++
      const release = (): Promise<void> => this.#locks.run(name, () => this.#release(name, held))
      return { fencingToken: held.fencingToken, lost: held.lost.signal, release }
    })
  }

  #lose(name: string): void {
    const held = this.#held.get(name)
    this.#held.delete(name)
    held?.lost.abort()
  }

  /** Runs `work` once while holding a lease, which is taken from its holder if necessary. */
  async preempt<T>(name: string, work: () => Promise<T>): Promise<T> {
    const lease = await this.take(name, { preempt: true })
    try {
      return await work()
    } finally {
      await lease?.release()
    }
  }

  /** Waits for a lease, and runs `work` while holding it. If the lease is lost meanwhile, it starts again. */
  async during<T>(
    name: string,
    work: (fencingToken: FencingToken) => Promise<T>,
    how = { preempt: false },
  ): Promise<T> {
    for (;;) {
      const lease = await this.take(name, how)
      if (lease === undefined) {
        await this.waitForChange(name, undefined)
        // This throws if the journal is unavailable, which keeps the loop from waiting for ever.
        await this.#options.catchUp()
        continue
      }
      try {
        return await work(lease.fencingToken)
      } catch (error) {
        if (!isOutdatedDecision(error)) throw error
      } finally {
        await lease.release()
      }
    }
  }

  async #acquire(name: string, preempt: boolean): Promise<HeldLease | undefined> {
    const { state, members, reported } = this.#options
    const value = encodeRecord({
      node: members.id,
      run: members.run,
      lease: randomId(),
    } satisfies LeaseRecord)
    if (!preempt && (await this.heldElsewhere(name)) !== undefined) return undefined
    await reported()
    const stored = await state.change('node', LEASES + name, (present) =>
      !preempt && this.#liveLease(present) ? present : value,
    )
    if (stored !== value) return undefined
    const held = {
      fencingToken: { kind: 'node', name: LEASES + name, value } as const,
      lost: new AbortController(),
      users: 0,
    }
    this.#held.set(name, held)
    // Another node may have taken it in an entry that was applied before this call resumed.
    await this.changed(LEASES + name)
    return held
  }

  async #release(name: string, held: HeldLease): Promise<void> {
    if (--held.users > 0 || this.#held.get(name) !== held) return
    this.#held.delete(name)
    // If this fails, `sweep()` removes the value later.
    await this.#remove(held.fencingToken).catch(() => {})
  }

  async #remove(fencingToken: FencingToken): Promise<void> {
    await this.#options.state
      .fenced(fencingToken)
      .set('node', fencingToken.name, undefined, -1)
      .catch((error: unknown) => {
        if (!isOutdatedDecision(error)) throw error
      })
  }

  /** Resolves when the lease changes or the signal is aborted, and after `POLL_MS` at the latest. */
  async waitForChange(name: string, signal: AbortSignal | undefined): Promise<void> {
    const done = new AbortController()
    const listener = (changed: string): void => void (changed === name && done.abort())
    this.#listeners.add(listener)
    await within(POLL_MS, aborted(signal, done.signal), undefined)
    this.#listeners.delete(listener)
    // This removes the callback from the caller's signal.
    done.abort()
  }

  /** Called when a lease's value has changed. Detects a lost lease, and wakes callers that wait for it. */
  async changed(valueName: string): Promise<void> {
    const name = valueName.slice(LEASES.length)
    const held = this.#held.get(name)
    const present = held && (await this.#options.state.get('node', valueName))
    const isLost =
      held &&
      (present === undefined ||
        Buffer.compare(present, held.fencingToken.value as Uint8Array) !== 0)
    if (isLost && this.#held.get(name) === held) this.#lose(name)
    for (const listener of [...this.#listeners]) listener(name)
  }

  /**
   * Removes this node's unused leases. They are left behind by a failed release, or a write with an unknown outcome.
   */
  async sweep(): Promise<void> {
    const { state, members } = this.#options
    for await (const page of state.list('node', LEASES)) {
      for (const { name, value } of page) {
        const own = name.slice(LEASES.length)
        if (
          (decodeRecord(value) as LeaseRecord).node !== members.id ||
          this.#held.has(own) ||
          this.#locks.isLocked(own)
        )
          continue
        await this.#remove({ kind: 'node', name, value })
      }
    }
  }
}
