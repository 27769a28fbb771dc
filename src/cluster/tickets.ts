// Makes commands on different nodes take turns, instead of conflicting until they run out of attempts. This is a ticket
// lock for `execute()`: each ticket is a state value, and the journal determines their order.
//
// Tickets are taken only after a conflict, so uncontended commands cost nothing. While a key has tickets, all of its
// callers take one. Safety never depends on tickets, because every append is still checked against its conditions.
import { mayBeWritten } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { now } from '../core/loop/platform.js'
import { within } from '../core/loop/time.js'
import { Waiters } from '../core/loop/waiters.js'
import type { StateLog } from '../core/state/state-log.js'
import { type Contention, markOf } from '../folds/commands/contention.js'
import { randomId } from './items.js'

export const TICKETS = 'ticket/'
/** A ticket is removed after being first in the queue for this long, because its node may have died. */
const HOLD_MS = 3000
const PRESENT = new Uint8Array(1)

/** The tickets of one key. */
interface Queue {
  /** The names of the tickets, oldest first. */
  readonly tickets: Set<string>
  /** When the first ticket reached the front. */
  firstSince: number
  readonly onChange: Waiters<void>
  /** Clears the key's contention mark, so that this node's callers stop queueing. */
  readonly unmark: () => void
}

const prefixOf = (key: string): string => `${TICKETS}${markOf(key)}/`

export class Tickets {
  readonly #state: StateLog
  readonly #contention: Contention
  /** The queues, by the common prefix of their tickets' names. */
  readonly #queues = new Map<string, Queue>()

  constructor(state: StateLog, contention: Contention) {
    this.#contention = contention
    this.#state = state
  }

  /** Returns whether callers on any node are queueing for a key. */
  isContended(key: string): boolean {
    return this.#queues.size > 0 && this.#queues.has(prefixOf(key))
  }

  /** Takes a ticket and waits for its turn. Returns the function that releases the ticket. */
  async take(key: string, signal: AbortSignal | undefined): Promise<() => void> {
    const prefix = prefixOf(key)
    const own = prefix + randomId()
    try {
      await unlessAborted(this.#state.set('node', own, PRESENT, -1), signal)
      await this.changed(own)
      for (let queue = this.#queues.get(prefix); queue?.tickets.has(own);) {
        const [first = own] = queue.tickets
        if (first === own) break
        const leftMs = queue.firstSince + HOLD_MS - now()
        if (leftMs <= 0) this.#remove(first)
        else await unlessAborted(within(leftMs, queue.onChange.add(), 0), signal)
      }
      return () => this.#remove(own)
    } catch (error) {
      this.#remove(own)
      // Even if the ticket may have been stored, the caller's events certainly were not.
      throw mayBeWritten(error) ? Object.assign(error as Error, { written: false }) : error
    }
  }

  #remove(name: string): void {
    this.#note(name, false)
    // If this fails, `sweep()` removes the value later.
    this.#state.set('node', name, undefined, -1).catch(() => {})
  }

  /** Called when any node has taken or released a ticket. */
  async changed(name: string): Promise<void> {
    this.#note(name, (await this.#state.get('node', name)) !== undefined)
  }

  #note(name: string, isPresent: boolean): void {
    const prefix = name.slice(0, name.lastIndexOf('/') + 1)
    const queue = this.#queues.get(prefix)
    if (isPresent && queue !== undefined) queue.tickets.add(name)
    else if (isPresent) {
      const unmark = this.#contention.set(prefix.slice(TICKETS.length, -1))
      this.#queues.set(prefix, {
        tickets: new Set([name]),
        firstSince: now(),
        onChange: new Waiters(),
        unmark,
      })
    } else if (queue !== undefined) {
      const [first] = queue.tickets
      if (first === name) queue.firstSince = now()
      queue.tickets.delete(name)
      if (queue.tickets.size === 0) {
        this.#queues.delete(prefix)
        queue.unmark()
      }
      queue.onChange.resolve(() => true)
    }
  }

  /** Removes abandoned tickets. */
  async sweep(): Promise<void> {
    for (const { tickets, firstSince } of [...this.#queues.values()]) {
      if (now() - firstSince >= 2 * HOLD_MS) for (const name of [...tickets]) this.#remove(name)
    }
    // Load the tickets from before this node was opened, so that a later sweep removes them.
    for await (const page of this.#state.list('node', TICKETS))
      for (const { name } of page) await this.changed(name)
  }
}
