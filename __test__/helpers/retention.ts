// Expires events that something still needs, to test what becomes of it then.
import { setTimeout } from 'node:timers/promises'
import type { Filter, RetentionRule, Store } from '../../index.js'

export const holdsOf = async (store: Store) =>
  (await store.problems()).filter(({ code }) => code === 'RETENTION_HELD')

export const holdMessages = async (store: Store) =>
  (await holdsOf(store)).map(({ message }) => message)

/** Sets a rule, and releases the folds and conditions that hold it back. */
export async function setAndRelease(store: Store, rule: RetentionRule): Promise<void> {
  await store.retention.set(rule)
  for (const { name = '', message } of await holdsOf(store))
    if (message.includes('Once no program needs them')) await store.retention.release(name)
}

/**
 * Expires all but the newest matching events of each entity, whatever holds them. Only an age can be a legal deadline, so
 * this selects the events by their clocks. On a manual clock, they must be two milliseconds old.
 */
export async function forceExpiry(
  store: Store,
  { match, maxCount }: { readonly match: Filter; readonly maxCount: number },
): Promise<void> {
  const seen = new Map<string, number>()
  const due = (await store.query(match).toArray())
    .reverse()
    .filter(({ entity }) => {
      seen.set(entity, (seen.get(entity) ?? 0) + 1)
      return (seen.get(entity) as number) > maxCount
    })
    .map(({ entity, fact, clock }) => ({ entity, fact, clock: { from: clock, to: clock } }))
  await setTimeout(3)
  await store.retention.set({ name: 'forced', match: due, maxAgeMs: 1, legalDeadline: true })
  await store.retention.delete('forced')
}
