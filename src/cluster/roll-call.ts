// Finds a silent node without waiting for its next heartbeat. A node that is asked for its problems writes a roll call
// to the journal, and every node answers it with a report. So a cluster that nobody asks pays nothing, and a busy node
// has as long to answer as a store's writer has.

import { now, wait } from '../core/loop/platform.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { StateLog } from '../core/state/state-log.js'
import { randomId } from './items.js'
import type { Members } from './members.js'
import type { Replica } from './replica.js'

export const ROLL_CALL = 'rollCall'
const POLL_MS = 100
/** The time for storing the roll call, and for the read of the journal which shows that no answer has come. */
const JOURNAL_MS = 2000

export class RollCall {
  readonly #state: StateLog
  readonly #members: Members
  readonly #view: Pick<Replica, 'currentAt'>
  readonly #canHear: () => boolean
  #calling: Promise<boolean> | undefined

  constructor(
    state: StateLog,
    members: Members,
    view: Pick<Replica, 'currentAt'>,
    canHear: () => boolean,
  ) {
    this.#state = state
    this.#members = members
    this.#view = view
    this.#canHear = canHear
  }

  /** Returns whether there was a node to wait for. Concurrent calls share one roll call. */
  run(): Promise<boolean> {
    this.#calling ??= this.#run().finally(() => {
      this.#calling = undefined
    })
    return this.#calling
  }

  async #run(): Promise<boolean> {
    const start = now()
    const isWaiting = (): boolean =>
      this.#canHear() && this.#members.hasQuiet(start - TIMEOUTS.nodeQuiet, this.#view.currentAt)
    if (!isWaiting()) return false
    // A journal that refuses this is a problem of its own, which ends the wait.
    this.#state.set('node', ROLL_CALL, Buffer.from(randomId()), -1).catch(() => {})
    while (isWaiting() && now() - start < TIMEOUTS.rollCall + JOURNAL_MS) await wait(POLL_MS)
    return true
  }
}
