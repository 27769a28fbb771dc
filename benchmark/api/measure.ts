// Declares benchmarks that need a store. Vitest runs no hooks around a benchmark, so this uses those of Tinybench.
import { type BenchOptions, bench, inject } from 'vitest'

export interface Work {
  /** Makes the input of the next call, outside the measured time. */
  readonly before?: () => void
  /** The call that is timed. */
  readonly call: () => Promise<unknown>
  /** Checks the effect of all calls, and closes what was opened for them. */
  readonly finish: () => Promise<unknown>
}

const DURATION: BenchOptions = inject('isSmoke')
  ? { warmupTime: 0, warmupIterations: 0, time: 0, iterations: 1 }
  : { warmupTime: 1000, time: 3000 }

/** Declares a benchmark. Its work is prepared twice: to warm up, and to be measured. */
export function measure(name: string, prepare: () => Promise<Work>): void {
  let work: Work
  const setup: BenchOptions['setup'] = (task, mode) => {
    // Vitest overlooks an error of the warm-up unless it is thrown, and hangs if a later one is.
    task.bench.throws = mode === 'warmup'
    task.opts = {
      async beforeAll() {
        work = await prepare()
      },
      beforeEach: () => work.before?.(),
      afterAll: async () => void (await work.finish()),
    }
  }
  // Tinybench would call a function without `async` once more, to see whether it returns a promise.
  bench(name, async () => void (await work.call()), { ...DURATION, setup })
}
