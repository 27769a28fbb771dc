// Leases: names that one node holds at a time. A lease is a value in the state log, and what is saved under it has that value
// as its fencing token. So a node that has lost its lease changes nothing, however late it learns that.

import { isOutdatedDecision } from '../base/errors.js'
import { aborted } from '../base/loop/abort.js'
import { Locks } from '../base/loop/locks.js'
import { within } from '../base/loop/time.js'
import { decodeRecord, encodeRecord } from '../log/state/records.js'
import type { StateLog } from '../log/state/state-log.js'
import type { FencingToken } from '../log/writer.js'
import { randomId } from './items.js'
import type { Members } from './members.js'

export const LEASES = 'claim/'
export const CONSUMER_LEASES = 'consumer/'
/** How often a node that waits for a lease checks whether the owner has gone silent. */
const POLL_MS = 500

interface Stored {
  readonly node: string
  readonly run: string
  /** Differs each time that the name is taken. */
  readonly lease: string
}

/** A name that this node has. */
export interface Lease {
  readonly fencingToken: FencingToken
  /** Aborted when another node has taken it. */
  readonly lost: AbortSignal
  /** Releases the lease, if nobody else here uses it. Never rejects. */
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
  /** When the copy last had all items. */
  currentAt(): number
  /** Resolves when the other nodes know that this one runs. */
  reported(): Promise<void>
  catchUp(): Promise<void>
}

export class Leases {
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

  /** Returns the fencing token of a lease that this node holds. */
  fencingTokenOf(name: string): FencingToken | undefined {
    return this.#held.get(name)?.fencingToken
  }

  /** Returns an identifier of the lease, if another running node holds the name. */
  async elsewhere(name: string): Promise<string | undefined> {
    return this.#liveLease(await this.#options.state.get('node', LEASES + name))
  }

  /** Returns the id of the other running node that holds a name. */
  async nodeOf(name: string): Promise<string | undefined> {
    const value = await this.#options.state.get('node', LEASES + name)
    return value && this.#liveLease(value) && (decodeRecord(value) as Stored).node
  }

  #liveLease(value: Uint8Array | undefined): string | undefined {
    if (value === undefined) return undefined
    const { members, currentAt } = this.#options
    const { node, run, lease } = decodeRecord(value) as Stored
    return run === members.run || members.isGone(node, run, currentAt()) ? undefined : lease
  }

  /** Takes a name. Returns undefined if another node has it, unless that is preempted. */
  take(name: string, { preempt = false } = {}): Promise<Lease | undefined> {
    return this.#locks.run(name, async () => {
      const held = this.#held.get(name) ?? (await this.#lease(name, preempt))
      if (held === undefined) return undefined
      held.users++
      const release = (): Promise<void> => this.#locks.run(name, () => this.#release(name, held))
      return { fencingToken: held.fencingToken, lost: held.lost.signal, release }
    })
  }

  /** Does some work with a name, when that is free. It begins again if the name is lost meanwhile. */
  async during(name: string, work: (fencingToken: FencingToken) => Promise<void>): Promise<void> {
    for (;;) {
      const lease = await this.take(name)
      if (lease === undefined) {
        await this.change(name, undefined)
        // Fails when the journal is unavailable, so that this does not wait for ever.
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

  async #lease(name: string, preempt: boolean): Promise<HeldLease | undefined> {
    const { state, members, reported } = this.#options
    const value = encodeRecord({
      node: members.id,
      run: members.run,
      lease: randomId(),
    } satisfies Stored)
    if (!preempt && (await this.elsewhere(name)) !== undefined) return undefined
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
    return held
  }

  async #release(name: string, held: HeldLease): Promise<void> {
    if (--held.users > 0 || this.#held.get(name) !== held) return
    this.#held.delete(name)
    // A failure here is left to `sweep()`.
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

  /** Resolves when a name may have become free or changed hands, or the signal is aborted. */
  async change(name: string, signal: AbortSignal | undefined): Promise<void> {
    const done = new AbortController()
    const listener = (changed: string): void => void (changed === name && done.abort())
    this.#listeners.add(listener)
    await within(
      POLL_MS,
      aborted(signal ? AbortSignal.any([signal, done.signal]) : done.signal),
      undefined,
    )
    this.#listeners.delete(listener)
  }

  /** Handles a change of a lease. */
  async changed(valueName: string): Promise<void> {
    const name = valueName.slice(LEASES.length)
    const held = this.#held.get(name)
    const present = held && (await this.#options.state.get('node', valueName))
    const isLost =
      held &&
      (present === undefined ||
        Buffer.compare(present, held.fencingToken.value as Uint8Array) !== 0)
    if (isLost && this.#held.get(name) === held) {
      this.#held.delete(name)
      held.lost.abort()
    }
    for (const listener of [...this.#listeners]) listener(name)
  }

  /** Removes the leases of this node that nobody here uses, as after a call whose outcome was unknown. */
  async sweep(): Promise<void> {
    const { state, members } = this.#options
    for await (const page of state.list('node', LEASES)) {
      for (const { name, value } of page) {
        const own = name.slice(LEASES.length)
        if (
          (decodeRecord(value) as Stored).node !== members.id ||
          this.#held.has(own) ||
          this.#locks.isLocked(own)
        )
          continue
        await this.#remove({ kind: 'node', name, value })
      }
    }
  }
}
