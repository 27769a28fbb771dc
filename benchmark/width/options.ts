// The command line of `npm run bench width`.
import { parseArgs } from 'node:util'
import { resultsFolderOf, resultsUsage, storesFolder, wholeNumber } from '../options.js'
import type { Scale } from './scale.js'

export interface Options {
  readonly scale: Scale
  readonly rounds: number
  readonly roundMs: number
  readonly only: RegExp
  readonly results: string
  readonly folder: string
}

const USUAL = { rounds: 5, ms: 200 }
const SMOKE = { rounds: 1, ms: 1, sizes: 0.01 }
const FACTORS = new Map([
  ['smaller', 0.1],
  ['larger', 10],
])

export const usage = `Usage: npm run bench width [-- options]

  --sizes WORD      "smaller" or "larger": logs, streams and states of a tenth or ten times the length
  --payloads WORD   "smaller" or "larger": payloads of a tenth or ten times the bytes
  --rounds N        rounds of each row (default: ${USUAL.rounds})
  --ms N            milliseconds of a round (default: ${USUAL.ms})
  --only PATTERN    only rows whose names match this regular expression
  --results FOLDER  where the results are written (${resultsUsage})
  --folder FOLDER   where the stores are made (default: .tetralog here)
  --smoke           tiny sizes, only to see that everything runs`

function factorOf(option: string, word: string | undefined): number | undefined {
  if (word === undefined || FACTORS.has(word)) return FACTORS.get(word ?? '')
  throw new Error(`${option} is "smaller" or "larger", not ${word}.`)
}

/** Returns undefined for --help. */
export function readOptions(): Options | undefined {
  const text = { type: 'string' } as const
  const flag = { type: 'boolean' } as const
  const { values } = parseArgs({
    options: {
      sizes: text,
      payloads: text,
      rounds: text,
      ms: text,
      only: text,
      results: text,
      folder: text,
      help: flag,
      smoke: flag,
    },
  })
  if (values.help) return undefined
  const isSmoke = values.smoke === true
  const { rounds, ms } = isSmoke ? SMOKE : USUAL
  return {
    scale: {
      sizes: factorOf('--sizes', values.sizes) ?? (isSmoke ? SMOKE.sizes : 1),
      payloads: factorOf('--payloads', values.payloads) ?? 1,
      isSmoke,
    },
    rounds: wholeNumber('--rounds', values.rounds ?? `${rounds}`),
    roundMs: wholeNumber('--ms', values.ms ?? `${ms}`),
    only: new RegExp(values.only ?? ''),
    results: resultsFolderOf(values),
    folder: values.folder ?? storesFolder,
  }
}
