// The longest times that appends, syncs and reads hold the JavaScript thread. The controls do nothing, or work without
// the store, and show the share of the machine and of V8.
import { takesTurns } from '../beside/turns.js'
import { inFreshFolder } from '../contenders/subjects.js'
import type { Contender, Kind, Measurement, Settings, Taken } from '../measurement.js'
import { appending, appendingNothing, reading, readingNothing } from '../tasks/hold.js'
import { runTask } from '../tasks/run.js'

export const name = 'longest hold of the event loop'
/** The longest hold that there should be, in ms. */
export const mostMs = 2

export function hold(settings: Settings, filled: string): Measurement {
  const append = (work: string) => inFreshFolder(settings, (path) => longestOf(path, work))
  const read = (work: string) => longestOf(filled, work)
  return {
    name,
    unit: 'ms',
    size: `7 MiB of events appended, ${settings.events} events read`,
    // Rare holds show only in many rounds. A single round only checks that everything runs.
    rounds: takesTurns ? settings.rounds : settings.rounds ** 2,
    contenders: [
      ...contenders('control', appendingNothing, append),
      ...contenders('tetralog', appending, append),
      ...contenders('control', readingNothing, read),
      ...contenders('tetralog', reading, read),
    ],
  }
}

function contenders(
  kind: Kind,
  works: object,
  measure: (work: string) => Promise<Taken>,
): Contender[] {
  return Object.keys(works).map((work) => ({ name: work, kind, round: () => measure(work) }))
}

async function longestOf(path: string, work: string): Promise<Taken> {
  const { held: value, ...parts } = await runTask('longestHoldOf', { path, work })
  return { value, parts }
}
