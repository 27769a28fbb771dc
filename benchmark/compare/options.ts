// The options of `npm run bench compare`.
import { parseArgs } from 'node:util'
import { resultsFolderOf, resultsUsage, storesFolder, wholeNumber } from '../options.js'

export const usage = `Usage: npm run bench compare [-- options]

  --events N        how many events the workload has (default: 500000)
  --entities N      how many the store of many entities has (default: 10000000)
  --rounds N        how often each measurement is taken (default: 3)
  --only TEXT       only measurements whose names contain it
  --alone           leaves out the other stores, which are otherwise installed on first use
  --results FOLDER  where the results are written (${resultsUsage})
  --folder FOLDER   where the stores are made (default: .tetralog here)
  --smoke           tiny sizes, one round and no other stores, only to see that everything runs`

export interface Options {
  readonly events: number
  readonly entities: number
  readonly rounds: number
  /** The size of the file for measuring the device's random reads. */
  readonly deviceBytes: number
  readonly only: string
  readonly results: string
  readonly folder: string
  readonly hasPeers: boolean
  readonly help: boolean
}

const sizes = {
  full: { events: '500000', entities: '10000000', rounds: '3', deviceBytes: 1 << 30 },
  smoke: { events: '2000', entities: '20000', rounds: '1', deviceBytes: 16 << 20 },
}

export function readOptions(words: readonly string[]): Options {
  const text = { type: 'string' } as const
  const flag = { type: 'boolean', default: false } as const
  const { values } = parseArgs({
    args: [...words],
    options: {
      ...{ events: text, entities: text, rounds: text, only: text },
      ...{ results: text, folder: text, alone: flag, smoke: flag, help: flag },
    },
  })
  const size = values.smoke ? sizes.smoke : sizes.full
  return {
    events: wholeNumber('--events', values.events ?? size.events),
    entities: wholeNumber('--entities', values.entities ?? size.entities),
    rounds: wholeNumber('--rounds', values.rounds ?? size.rounds),
    deviceBytes: size.deviceBytes,
    only: values.only ?? '',
    results: resultsFolderOf(values),
    folder: values.folder ?? storesFolder,
    hasPeers: !values.alone && !values.smoke,
    help: values.help,
  }
}
