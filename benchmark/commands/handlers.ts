// Hand-written command handlers. None needs to retry, because the commands on one entity never overlap.
import type { EventType } from 'tetralog'
import { GroupCommit } from '../contenders/group-commit.js'
import { type Command, type Domain, type Handler, replay } from './domain.js'
import { StateCache } from './state-cache.js'
import type { LocalStreams, Streams } from './stores.js'

/** Reads the entity's events for every command. */
export function loading<S, E extends EventType>(
  domain: Domain<S, E>,
  store: Streams<E>,
): Handler<S, E> {
  return async ({ entity, decide }) => {
    const events = await store.stream(entity)
    await store.append({ entity, version: events.length, event: decide(replay(domain, events)) })
  }
}

/** Reads the entity's events only if its state is not in the cache. */
export function caching<S, E extends EventType>(
  domain: Domain<S, E>,
  store: Streams<E>,
): Handler<S, E> {
  const cache = new StateCache(domain)
  return async ({ entity, decide }) => {
    const entry = cache.get(entity) ?? cache.add(entity, await store.stream(entity))
    const event = decide(entry.state)
    await store.append({ entity, version: entry.nextVersion++, event })
    domain.fold.apply(entry.state, event)
  }
}

/** Runs the commands of one turn of the event loop in one transaction. Each sees the uncommitted events before it. */
export function inOneTransaction<S, E extends EventType>(
  domain: Domain<S, E>,
  store: LocalStreams<E>,
): Handler<S, E> {
  const cache = new StateCache(domain)
  const group = new GroupCommit({
    append: store.transaction((commands: readonly Command<S, E>[]) => {
      for (const { entity, decide } of commands) {
        const entry = cache.get(entity) ?? cache.add(entity, store.stream(entity))
        const event = decide(entry.state)
        store.append({ entity, version: entry.nextVersion++, event })
        domain.fold.apply(entry.state, event)
      }
    }),
  })
  return (command) => group.append(command)
}

/** Starts each command when the previous one is durable. */
export function queued<S, E>(handle: Handler<S, E>): Handler<S, E> {
  let last: Promise<unknown> = Promise.resolve()
  return (command) => {
    last = last.then(() => handle(command))
    return last
  }
}
