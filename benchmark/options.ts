// The common parts of the benchmarks' command lines.
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

export function inProject(path: string): string {
  return fileURLToPath(new URL(`../../${path}`, import.meta.url))
}

export const resultsFolder = inProject('benchmark/results')
export const storesFolder = inProject('.tetralog')

/** The options that make a run smaller or other than the one that the manual describes. */
const TRIAL_OPTIONS = [
  'smoke',
  'events',
  'entities',
  'sizes',
  'payloads',
  'rounds',
  'ms',
  'minutes',
  'most-gib',
  'only',
  'alone',
] as const
type RunOptions = {
  readonly [Name in (typeof TRIAL_OPTIONS)[number]]?: string | boolean | undefined
} & { readonly results?: string | undefined }

export const resultsUsage = 'default: benchmark/results, or .tetralog/results for a trial run'

/** Chooses the folder for a run's results, so that a trial run does not replace the published ones. */
export function resultsFolderOf(options: RunOptions): string {
  const isTrial = TRIAL_OPTIONS.some((name) => options[name])
  return options.results ?? (isTrial ? join(storesFolder, 'results') : resultsFolder)
}

export function wholeNumber(name: string, text: string): number {
  const number = Number(text)
  if (Number.isSafeInteger(number) && number > 0) return number
  throw new Error(`${name} is a whole number above 0, not ${text}.`)
}

/** Runs a program. An error that it throws is printed as one line. */
export async function run(program: () => Promise<void>): Promise<void> {
  try {
    await program()
  } catch (error) {
    console.error(error instanceof Error ? error.message : error)
    process.exitCode = 1
  }
}

/** Does the work in a new folder below another one, and removes the folder, after an error too. */
export async function inNewFolder(
  parent: string,
  name: string,
  work: (folder: string) => Promise<void>,
): Promise<void> {
  mkdirSync(parent, { recursive: true })
  const folder = mkdtempSync(join(parent, `${name}-`))
  try {
    await work(folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}
