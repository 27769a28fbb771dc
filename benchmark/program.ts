// The common part of programs that measure one side of a store, and write the results as data.
import { parseArgs } from 'node:util'
import { printResults, type StoredResult, writeResults } from './compare/results.js'
import { describeRun, type Header } from './machine.js'
import { type Measurement, type Result, type Settings, take } from './measurement.js'
import {
  inNewFolder,
  resultsFolderOf,
  resultsUsage,
  run,
  storesFolder,
  wholeNumber,
} from './options.js'

/** The file of results that a program writes. */
export interface Measured extends Header {
  readonly results: readonly StoredResult[]
}

/** Takes a measurement, prints its results, and keeps them. */
export type Measure = (one: Measurement) => Promise<void>

/** Says whether `--only` selects a measurement, so that a program can skip the setup of the others. */
export type IsSelected = (name: string) => boolean

export interface Program {
  /** Names the data. */
  readonly name: string
  /** Explains the number of events. */
  readonly events: string
  /** The usual numbers, and the number of events that shows whether everything runs. */
  readonly usual: { readonly events: number; readonly rounds: number; readonly smoke: number }
  /** Takes the measurements, one after the other. */
  readonly work: (settings: Settings, measure: Measure, isSelected: IsSelected) => Promise<void>
}

export function runProgram({ name, events: meaning, usual, work }: Program): Promise<void> {
  const usage = `Usage: npm run bench ${name} [-- options]

  --events N        ${meaning} (default: ${usual.events})
  --rounds N        rounds of each measurement (default: ${usual.rounds})
  --only TEXT       only measurements whose names contain it
  --results FOLDER  where the results are written (${resultsUsage})
  --folder FOLDER   where the stores are made (default: .tetralog here)
  --smoke           tiny sizes, only to see that everything runs`
  return run(async () => {
    const text = { type: 'string' } as const
    const flag = { type: 'boolean' } as const
    const { values } = parseArgs({
      options: {
        events: text,
        rounds: text,
        only: text,
        results: text,
        folder: text,
        help: flag,
        smoke: flag,
      },
    })
    if (values.help) {
      console.log(usage)
      return
    }
    const [few, once] = values.smoke ? [usual.smoke, 1] : [usual.events, usual.rounds]
    const events = wholeNumber('--events', values.events ?? `${few}`)
    const rounds = wholeNumber('--rounds', values.rounds ?? `${once}`)
    const results = resultsFolderOf(values)
    await inNewFolder(values.folder ?? storesFolder, name, async (folder) => {
      const header = describeRun(folder, results)
      const all: Result[] = []
      const isSelected: IsSelected = (one) => one.includes(values.only ?? '')
      const measure: Measure = async (one) => {
        if (!isSelected(one.name)) return
        const taken = await take(one, rounds)
        printResults(taken)
        all.push(...taken)
      }
      await work({ events, rounds, folder }, measure, isSelected)
      if (values.only !== undefined && all.length === 0)
        throw new Error(`No measurement with "${values.only}" in its name was taken.`)
      writeResults(results, name, { ...header, results: all })
      console.log(`\nWritten to ${results}`)
    })
  })
}
