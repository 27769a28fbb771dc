// Tells operators that clients with a limited or read token have problems. Such a client must not write into their list,
// so all of a server's share one entry. Its text is the server's own, and it changes at most twice a second.

import { type Conditions, MAX_CONDITIONS, thisProcess } from '../../core/health/conditions.js'
import { setTimeout } from '../../core/loop/platform.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { ProblemCode } from '../../types/index.js'

const UPDATE_MS = 500
/** How many addresses the entry names. */
const NAMED = 5
/** What a client finds in the store or its vault. Operators learn of that without it. */
const OF_STORE: readonly ProblemCode[] = ['ERASURE_INCOMPLETE', 'FILES_EXPOSED', 'RECORDED_AHEAD']
/** The codes that the entry may name. */
const OF_CLIENTS: readonly ProblemCode[] = [
  'EVENT_UNDECRYPTABLE',
  'FOLD_CHANGED',
  'NO_SNAPSHOT',
  'PROJECTION_STOPPED',
  'TASK_FAILING',
  'VAULT_FAILING',
]

interface Troubled {
  readonly address: string
  readonly codes: readonly ProblemCode[]
}

const ofServers = new WeakMap<Conditions, UntrustedConditions>()

export class UntrustedConditions {
  readonly #conditions: Conditions
  /** Has only the connections whose clients have a problem. */
  readonly #troubled = new Map<object, Troubled>()
  #timer: NodeJS.Timeout | undefined

  static of(conditions: Conditions): UntrustedConditions {
    return ofServers.getOrInsertComputed(conditions, () => new UntrustedConditions(conditions))
  }

  private constructor(conditions: Conditions) {
    this.#conditions = conditions
  }

  /** Replaces what is known of a connection's client. `given` can be anything. */
  receive(connection: object, given: unknown, address = 'an unknown address'): void {
    const sent = Array.isArray(given) ? given.slice(0, MAX_CONDITIONS) : []
    const list = sent.filter((one) => !OF_STORE.includes(one?.code))
    const codes = OF_CLIENTS.filter((code) => list.some((one) => one?.code === code))
    if (list.length > 0) this.#troubled.set(connection, { address, codes })
    else if (!this.#troubled.delete(connection)) return
    this.#timer ??= setTimeout(() => this.#update(), UPDATE_MS).unref()
  }

  #update(): void {
    this.#timer = undefined
    const all = [...this.#troubled.values()]
    if (all.length === 0 || this.#conditions.isClosed) {
      this.#conditions.end(this)
      return
    }
    const codes = OF_CLIENTS.filter((code) => all.some(({ codes }) => codes.includes(code)))
    const addresses = [...new Set(all.map(({ address }) => address))]
    const from =
      addresses.slice(0, NAMED).join(', ') + (addresses.length > NAMED ? ' and more' : '')
    const who = all.length === 1 ? '1 client' : `${all.length} clients`
    const kinds = codes.length > 0 ? ` (${codes.join(', ')})` : ''
    const message = `The server in ${thisProcess()} has ${who} with a limited or read token and problems${kinds}, connected from ${from}. Such tokens cannot add entries here, so read problems() or the log in those programs.`
    this.#conditions.raise(
      this,
      { code: 'UNKNOWN', name: 'clients', message },
      TIMEOUTS.problemCheck,
    )
  }
}
