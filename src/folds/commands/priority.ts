// Keeps a command over a query from being starved by the other commands of its store. Those take the turns of other
// inputs, so they do not queue behind it. After repeated conflicts, it therefore claims priority: new commands that may
// append to its query wait until it has ended, and it waits for those on matching entities that were called before.

import { unlessAborted } from '../../core/loop/abort.js'
import { systemTime, type Timer } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { admits } from '../../core/read/patterns.js'
import type { DecisionLocks } from './decision-locks.js'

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
    this.#timer = systemTime.after(TIMEOUTS.commandTurn, () => this.end())
  }

  end(): void {
    this.#timer?.cancel()
    this.#locks.priorities.delete(this)
    this.#end.resolve()
  }
}

/**
 * Delays a new command that has to wait for commands with priority, or for an earlier one that does, and then calls
 * `queue`. Returns undefined if it need not wait.
 */
export function holdBack<T>(
  { priorities, heldBack }: DecisionLocks,
  keys: readonly string[],
  signal: AbortSignal | undefined,
  queue: () => T | Promise<T>,
): Promise<T> | undefined {
  const ahead = [
    ...[...priorities]
      .filter((one) => keys.some((key) => one.covers(key)))
      .map(({ ended }) => ended),
    ...keys.flatMap((key) => heldBack.get(key) ?? []),
  ]
  if (ahead.length === 0) return undefined
  const [ready, queued] = [Promise.all(ahead), Promise.withResolvers<void>()]
  for (const key of keys) heldBack.set(key, queued.promise)
  const release = (): void => {
    for (const key of keys) if (heldBack.get(key) === queued.promise) heldBack.delete(key)
    queued.resolve()
  }
  return Promise.resolve(unlessAborted(ready, signal)).then(
    () => {
      release()
      return queue()
    },
    (error: unknown) => {
      // Later commands must still not overtake the earlier ones.
      void ready.then(release)
      throw error
    },
  )
}
