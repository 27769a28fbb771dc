// Checks that every timer was delivered once and not early, or was deleted, counted as missed, or is still scheduled.
import { expect } from 'vitest'
import type { ConsumerInfo, RecordedEvent, Store } from '../../index.js'

interface Effect {
  readonly consumer: string
  readonly of: number
  readonly count: number
}

const timerOf = ({ payload }: RecordedEvent) => payload as { at: number; fate?: string }

/**
 * Maps the recorded time of each group to that of the next one. A group is stamped when it begins, and appends join it until
 * it is written. So an event was appended between these two times, during which the clock may even have jumped.
 */
async function nextRecordedTimes(store: Store): Promise<Map<number, number>> {
  const next = new Map<number, number>()
  let previous = 0
  for await (const { recordedAt } of store.all()) {
    if (+recordedAt > previous) next.set(previous, +recordedAt)
    previous = +recordedAt
  }
  return next
}

/** With `hasOneClock`, the clock that records events is also the one by which timers are due. */
export async function checkTimers(
  store: Store,
  notes: readonly { is: string }[],
  hasOneClock: boolean,
): Promise<void> {
  const effects = new Map<string, RecordedEvent[]>()
  for await (const event of store.query({ fact: 'done' })) {
    const { consumer, of } = event.payload as Effect
    effects.set(`${consumer} ${of}`, [...(effects.get(`${consumer} ${of}`) ?? []), event])
  }
  for (const [what, own] of effects) {
    const { count = 1 } = (own[0] as RecordedEvent).payload as Effect
    expect(own.length, `the effect of ${what} is stored once`).toBe(count)
  }
  const infoOf = async (name: string) => (await store.consumers.get(name)) as ConsumerInfo
  const timers = await store.query({ fact: 'set' }).toArray()
  const nextTimes = await nextRecordedTimes(store)

  for (const name of ['timed', 'timed workers']) {
    const { scheduled, nextDueAt, parked, unfinished, missed } = await infoOf(name)
    const pending = timers.filter(({ position }) => !effects.has(`${name} ${position}`))
    // Closing may interrupt a timer that has just become due. It is then scheduled again, or waits for a retry.
    const early = pending.filter((timer) => timerOf(timer).at < +(nextDueAt ?? Infinity))
    expect(early.length, `timers that ${name} has lost`).toBeLessThanOrEqual(unfinished)
    expect(scheduled + unfinished).toBeGreaterThanOrEqual(pending.length)
    expect([parked, missed]).toEqual([0, 0])
    for (const timer of timers) {
      const [effect] = effects.get(`${name} ${timer.position}`) ?? []
      const { at, fate } = timerOf(timer)
      if (fate === 'declined' || fate === 'deferred')
        expect(effect, 'a timer of next year').toBeUndefined()
      const appendedBy = effect && nextTimes.get(+effect.recordedAt)
      if (appendedBy !== undefined && hasOneClock)
        expect(appendedBy, `${name} is early`).toBeGreaterThanOrEqual(at)
    }
  }

  const { missed, scheduled, unfinished } = await infoOf('lapsing')
  const delivered = [...effects.keys()].filter((what) => what.startsWith('lapsing ')).length
  const acknowledged = notes.filter(({ is }) => is === 'lapsing').length
  expect(delivered + missed + scheduled + unfinished).toBeGreaterThanOrEqual(acknowledged)

  const countOf = (fate: string) => timers.filter((timer) => timerOf(timer).fate === fate).length
  const waiting = { parked: countOf('declined'), unfinished: countOf('deferred') }
  expect(await infoOf('refusing')).toMatchObject(waiting)
  expect(await store.consumers.parked('refusing').count()).toBe(waiting.parked)
  for (const timer of timers.filter((one) => timerOf(one).fate === undefined))
    expect(effects.has(`refusing ${timer.position}`), 'a good event among failing ones').toBe(true)
}
