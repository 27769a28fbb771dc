// Opens the other stores, and pairs stores with command handlers and workloads.
import type { EventType } from 'tetralog'
import type { Command, Handler } from './domain.js'
import { variantName } from './names.js'
import { streamsInPostgres } from './postgres-streams.js'
import { streamsInRedis } from './redis-streams.js'
import type { Entrant } from './rounds.js'
import { streamsInSqlite, withGroupCommit } from './sqlite.js'
import type { Countable, Executor, RemoteStreams, Side, Streams } from './stores.js'
import type { Suite } from './suite.js'

export type Placement = 'embedded' | 'connected'

export function embeddedRivals<E extends EventType>(
  { rivals, folder }: Suite,
  cleanup: AsyncDisposableStack,
) {
  const sqlite = rivals.sqlite()
  return sqlite ? streamsInSqlite<E>(sqlite, folder, cleanup) : []
}

export async function connectedRivals<E extends EventType>(
  { rivals }: Suite,
  cleanup: AsyncDisposableStack,
): Promise<Side<RemoteStreams<E>>[]> {
  const postgres = await rivals.postgres()
  const redis = await rivals.redis()
  return [
    ...(postgres ? await streamsInPostgres<E>(postgres, cleanup) : []),
    ...(redis ? await streamsInRedis<E>(redis, cleanup) : []),
  ]
}

/** Opens empty stores, and returns a function that gives their setups for a number of concurrent appends. */
export async function openRivals<E extends EventType>(
  suite: Suite,
  way: Placement,
  cleanup: AsyncDisposableStack,
): Promise<(callers: number) => Side<Streams<E>>[]> {
  if (way === 'embedded') {
    const sides = embeddedRivals<E>(suite, cleanup)
    return (callers) => (callers > 1 ? sides.map(withGroupCommit) : sides)
  }
  const sides = await connectedRivals<E>(suite, cleanup)
  return (callers) => sidesFor(callers, sides)
}

export function sidesFor<S>(callers: number, sides: readonly Side<S>[]): Side<S>[] {
  return sides.filter(({ isForManyCallers }) => callers > 1 || !isForManyCallers)
}

/** Gives each side a hand-written handler. A `variant` has a row of its own in the report. */
export function handledBy<T extends Countable, S, E>(
  sides: readonly Side<T>[],
  handlerOf: (store: T) => Handler<S, E>,
  variant?: string,
): Side<Executor<S, E>>[] {
  return sides.map(({ name, kind, store }) => ({
    name: variant ? variantName(name, variant) : name,
    kind,
    store: { execute: handlerOf(store), count: () => store.count() },
  }))
}

/** Makes callers that execute their commands one after another. Each command stores one event. */
export function executing<S, E>(
  side: Side<Executor<S, E>>,
  callers: number,
  commandsOf: (caller: number) => Iterator<Command<S, E>, never>,
): Entrant {
  const callerOf = (nth: number) => {
    const commands = commandsOf(nth)
    return async () => {
      await side.store.execute(commands.next().value)
      return 1
    }
  }
  return { ...side, callers: Array.from({ length: callers }, (_, nth) => callerOf(nth)) }
}
