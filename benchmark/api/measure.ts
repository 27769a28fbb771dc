// Declares benchmarks that need a store, and compares them with a saved baseline on request.
import { inject, test } from 'vitest'

export interface Work {
  /** Makes the input of the next call, outside the measured time. */
  readonly before?: () => void
  /** The call that is timed. */
  readonly call: () => Promise<unknown>
  /** Checks the effect of all calls, and closes what was opened for them. */
  readonly finish: () => Promise<unknown>
}

const MODE = inject('mode')
const DURATION =
  MODE === 'smoke' ? { warmup: false, time: 0, iterations: 1 } : { warmupTime: 1000, time: 3000 }

/** Declares a benchmark. Its work is prepared twice: to warm up, and to be measured. */
export function measure(name: string, prepare: () => Promise<Work>): void {
  test(name, async ({ bench, task }) => {
    const baseline = `.tetralog/baseline/${task.fullName.replaceAll(/\W+/g, '-')}.json`
    let work: Work
    const options = {
      async beforeAll() {
        work = await prepare()
      },
      beforeEach: () => work.before?.(),
      afterAll: async () => void (await work.finish()),
      ...(MODE === 'save' && { writeResult: baseline }),
    }
    // Tinybench would call a function without `async` once more, to see whether it returns a promise.
    const current = bench(name, options, async () => void (await work.call()))
    if (MODE === 'compare') await bench.compare(current, bench.from('baseline', baseline), DURATION)
    else await current.run(DURATION)
  })
}
