// Runs seeds in this process, and reports each to its parent. scripts/simulation/runs.mjs bundles and starts it.

import { SIZES } from '../../src/core/sizes.js'
import { MODES, type Mode } from './machines.js'
import { chance, pick } from './random.js'
import { hooks, remark, sim, simulate } from './scheduler.js'
import { commands } from './workloads/commands.js'
import { consumers } from './workloads/consumers.js'
import { contention } from './workloads/contention.js'
import { declarations } from './workloads/declarations.js'
import { encryption } from './workloads/encryption.js'
import { limits } from './workloads/limits.js'
import { operator } from './workloads/operator.js'
import { problems } from './workloads/problems.js'
import { reads } from './workloads/reads.js'
import { resets } from './workloads/resets.js'
import { schemas } from './workloads/schemas.js'
import { subscribers } from './workloads/subscribers.js'
import { tables } from './workloads/tables.js'
import { transactions } from './workloads/transactions.js'
import { transfers } from './workloads/transfers.js'
import { upcasts } from './workloads/upcasts.js'

const WORKLOADS: Record<string, (mode: Mode) => Promise<void>> = {
  consumers: consumers('consumers'),
  'dead-letters': consumers('dead-letters'),
  expiry: consumers('expiry'),
  commands,
  encryption,
  resets,
  contention,
  operator,
  declarations,
  tables,
  schemas,
  problems,
  transactions,
  reads,
  transfers,
  subscribers,
  limits,
  upcasts,
}

/** Small sizes let a dozen keys take the paths that otherwise need thousands. */
const SMALL: Record<keyof typeof SIZES, readonly number[]> = {
  cachedKeys: [1, 2, 4],
  changedKeys: [2, 8],
  unsavedPositions: [1, 5],
  backlogBatch: [1, 2],
  dueTimers: [2, 4],
  pageEntries: [2, 8],
  inlineEntries: [0, 2],
  commitValues: [1, 2],
  basePieceBytes: [5000, 20_000],
  baseReplayEntries: [10, 50],
}
const USUAL = { ...SIZES }

hooks.beforeRun.push(() => {
  const share = pick([0, 0.3, 0.8])
  for (const name of Object.keys(SMALL) as (keyof typeof SIZES)[])
    SIZES[name] = chance(share) ? pick(SMALL[name]) : USUAL[name]
  remark(JSON.stringify(SIZES))
})

export interface Request {
  readonly seeds: readonly number[]
  readonly mode?: string | undefined
  readonly workload?: string | undefined
  readonly trace: boolean
  readonly twice: boolean
}

function choose<T extends string>(all: readonly T[], seed: number, given: string | undefined): T {
  if (given === undefined) return all[seed % all.length] as T
  if (all.includes(given as T)) return given as T
  console.error(`"${given}" is none of ${all.join(', ')}.`)
  return process.exit(2)
}

/** Returns the common lines of two traces, and the next few of each. Warnings do not count, as in the hash. */
function upToDifference(...traces: [string[], string[]]): string[] {
  const [one = [], other = []] = traces.map((lines) =>
    lines.filter((line) => !/ TETRALOG_\w+: /.test(line)),
  )
  const at = one.findIndex((line, nth) => line !== other[nth])
  const next = (name: string, lines: string[]) => [
    `== The ${name} run continues`,
    ...lines.slice(at, at + 10),
  ]
  return [...one.slice(0, at), ...next('first', one), ...next('second', other)]
}

process.once('message', async (request: Request) => {
  for (const [count, seed] of request.seeds.entries()) {
    const mode = choose(MODES, seed, request.mode)
    const workload = choose(
      Object.keys(WORKLOADS),
      Math.floor(seed / MODES.length),
      request.workload,
    )
    const traces: string[][] = []
    const run = () => {
      const lines: string[] = []
      traces.push(lines)
      if (request.trace) sim.trace = (line) => lines.push(line)
      return simulate(seed, async () => WORKLOADS[workload]?.(mode))
    }
    const before = process.cpuUsage()
    const result = await run()
    const { user, system } = process.cpuUsage(before)
    const differs = request.twice && (await run()).hash !== result.hash
    const [first = [], second = []] = traces
    const title = `== Seed ${seed} (${workload}, ${mode})`
    const trace = request.trace ? [title, ...(differs ? upToDifference(first, second) : first)] : []
    const report = { ...result, seed, mode, workload, differs, seconds: (user + system) / 1e6 }
    await new Promise((sent) => process.send?.({ ...report, trace }, sent))
    // Only a collection releases the files of closed stores.
    if (count % 20 === 19) gc?.()
  }
  process.exit()
})
