// Keeps a command over a query from being starved by the other commands of its store. Those take the turns of other
// inputs, so they do not queue behind it. After repeated conflicts, it therefore claims priority: new commands that may
// append to its query wait until it has ended, and it waits for those on matching entities that were called before.

import { unlessAborted } from '../../core/loop/abort.js'
import { systemTime, type Timer } from '../../core/loop/time.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { admits } from '../../core/read/patterns.js'
import { type DecisionLocks, HOLD_MS } from './decision-locks.js'

/** Each costs a round trip. A query that names more entities competes with other processes without their locks. */
const MAX_NAMED = 16

const isOfQuery = (key: string): boolean => key.startsWith('\0')

/** Returns the entities that filters name in full. */
export function namedEntities(filters: readonly CheckedFilter[]): string[] {
  const names = new Set<string>()
  for (const pattern of filters.flatMap(({ entity }) => entity ?? [])) {
    if (typeof pattern === 'string' && !pattern.endsWith('*')) names.add(pattern)
    else if (typeof pattern === 'object' && 'exact' in pattern) names.add(pattern.exact)
  }
  return names.size > MAX_NAMED ? [] : [...names]
}

export class Priority {
  readonly #locks: DecisionLocks
  readonly #filters: readonly CheckedFilter[]
  readonly #end = Promise.withResolvers<void>()
  #timer: Timer | undefined

  constructor(locks: DecisionLocks, filters: readonly CheckedFilter[]) {
    this.#locks = locks
    this.#filters = filters
    locks.priorities.add(this)
  }

  get ended(): Promise<void> {
    return this.#end.promise
  }

  /** Whether a command with this key may append to the query. One over another query may append anything. */
  covers(key: string): boolean {
    return isOfQuery(key) || this.#filters.some((filter) => admits(filter, 'entity', key))
  }

  /** Waits for the earlier commands. From then on, the priority lasts no longer than a turn. */
  async begin(signal: AbortSignal | undefined): Promise<void> {
    const locks = this.#locks
    // Two queries that waited for each other's turns would be stuck.
    const busy = locks.heldKeys().filter((key) => !isOfQuery(key) && this.covers(key))
    await Promise.all(busy.map(async (key) => (await locks.acquire(key, signal)).leave()))
    this.#timer = systemTime.after(HOLD_MS, () => this.end())
  }

  end(): void {
    this.#timer?.cancel()
    this.#locks.priorities.delete(this)
    this.#end.resolve()
  }
}

/** Returns a promise if a new command on these keys has to wait for commands with priority. */
export function waitForPriorities(
  { priorities }: DecisionLocks,
  keys: readonly string[],
  signal: AbortSignal | undefined,
): Promise<unknown> | undefined {
  const ahead = [...priorities].filter((one) => keys.some((key) => one.covers(key)))
  if (ahead.length === 0) return undefined
  return Promise.resolve(unlessAborted(Promise.all(ahead.map(({ ended }) => ended)), signal))
}
