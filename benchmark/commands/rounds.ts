// Rounds that last for a fixed time, because the stores' rates differ too much for a fixed number of commands.
import {
  type Contender,
  type Measurement,
  milliseconds,
  type Settings,
  type Unit,
} from '../measurement.js'
import { productOf } from './names.js'
import type { Countable, Side } from './stores.js'

export const manyCallers = 64
/** Many callers go first. A lone one makes too few calls for V8 to optimise a new server's code. */
export const callerCounts = [manyCallers, 1] as const
export const eventsForOneMs = 250
/** Services run for long, so each store first works for this many rounds, until V8 has optimised its code and caches are filled. */
const warmUpRounds = 15
/** Each later round is preceded by this share of its time, which is not measured. */
const leadInShare = 0.2

/** Makes one call, and resolves with the number of events that it stored. */
export type Caller = () => Promise<number>

/** A side with its callers. */
export interface Entrant extends Side<Countable> {
  readonly callers: readonly Caller[]
}

interface Options {
  readonly unit?: Unit
  /** This is below 1 if other sides or measurements do the rest of a store's warm-up. */
  readonly warmUpShare?: number
}

/** Makes a measurement in which every store has the same time to warm up, divided among its setups. */
export function timed(
  { events }: Settings,
  name: string,
  entrants: readonly Entrant[],
  { unit = 'commands/s', warmUpShare = 1 }: Options = {},
): Measurement {
  const roundMs = events / eventsForOneMs
  const contenders = entrants.map((entrant) => {
    const setups = entrants.filter((other) => productOf(other.name) === productOf(entrant.name))
    return contenderOf(entrant, roundMs, (roundMs * warmUpRounds * warmUpShare) / setups.length)
  })
  return { name, unit, size: `${roundMs} ms`, keepsGarbage: true, contenders }
}

/** A round fails unless the store has gained exactly the events that its callers counted. */
function contenderOf(
  { name, kind, store, callers }: Entrant,
  roundMs: number,
  warmUpMs: number,
): Contender {
  let unmeasuredMs = warmUpMs
  const round = async () => {
    const before = await store.count()
    const warming = await callFor(callers, unmeasuredMs)
    unmeasuredMs = roundMs * leadInShare
    const { rate, events } = await callFor(callers, roundMs)
    const counted = warming.events + events
    const stored = (await store.count()) - before
    if (stored !== counted) throw new Error(`${name} stored ${stored} events, not ${counted}.`)
    return rate
  }
  return { name, kind, round }
}

async function callFor(callers: readonly Caller[], ms: number) {
  let calls = 0
  let events = 0
  const end = performance.now() + ms
  const repeat = async (call: Caller) => {
    do {
      const stored = await call()
      events += stored
      calls += 1
    } while (performance.now() < end)
  }
  const elapsed = await milliseconds(() => Promise.all(callers.map(repeat)))
  return { rate: (calls / elapsed) * 1000, events }
}
