// The program behind `npm run bench profile`. It divides the processor time of the comparison's measurements by thread
// and function, and prints that. It needs perf of Linux.
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { formatShort } from '../format.js'
import { inNewFolder, run, storesFolder, wholeNumber } from '../options.js'
import type { Profile } from '../tasks/profile.js'
import { runTask } from '../tasks/run.js'
import { whyNoPerf } from './perf.js'
import { workloads } from './workloads.js'

const usage = `Usage: npm run bench profile [-- options]

  --events N        how many events the workload has (default: 500000)
  --entities N      how many the store of many entities has (default: 2000000)
  --only TEXT       only measurements whose names contain it
  --folder FOLDER   where the stores are made (default: .tetralog here)`

/** Options that give the profiler the names of JavaScript's functions. */
const env = { NODE_OPTIONS: '--perf-basic-prof-only-functions' }

function readOptions() {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    options: {
      ...{ events: text, entities: text, only: text, folder: text },
      help: { type: 'boolean', default: false },
    },
  })
  return {
    events: wholeNumber('--events', values.events ?? '500000'),
    entities: wholeNumber('--entities', values.entities ?? '2000000'),
    only: values.only ?? '',
    folder: values.folder ?? storesFolder,
    help: values.help,
  }
}

async function profileAll(options: ReturnType<typeof readOptions>, folder: string): Promise<void> {
  const { events, entities, only } = options
  for (const name of Object.keys(workloads).filter((known) => known.includes(only))) {
    const own = join(folder, 'profile')
    mkdirSync(own)
    const taken = await runTask('profile', { name, folder: own, events, entities }, env)
    rmSync(own, { recursive: true })
    for (const profile of taken) print(profile)
  }
}

function print({ measurement, contender, cpuUs, itemsPerSecond, threads }: Profile): void {
  const rate = `${formatShort(itemsPerSecond)}/s, ${formatShort(cpuUs)} µs of the processor each`
  console.log(`\n${measurement}, ${contender}: ${rate}`)
  for (const { thread, us, functions } of threads) {
    const first = functions.slice(0, 3).map(({ name, share }) => {
      return `${name} ${formatShort(share * 100)} %`
    })
    console.log(`  ${thread.padEnd(11)} ${formatShort(us).padStart(7)} µs  ${first.join(', ')}`)
  }
}

await run(async () => {
  const options = readOptions()
  if (options.help) {
    console.log(usage)
    return
  }
  const missing = whyNoPerf()
  if (missing !== undefined) {
    console.log(`SKIPPED: nothing is profiled. ${missing}`)
    return
  }
  await inNewFolder(options.folder, 'profile', (folder) => profileAll(options, folder))
})
