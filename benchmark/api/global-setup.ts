// Runs once around all benchmarks of the API. It builds what is outdated, and provides a folder for their stores.
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { TestProject } from 'vitest/node'

/** The values of `TETRALOG_BENCH`. */
const MODES = [undefined, 'smoke', 'save', 'compare'] as const

declare module 'vitest' {
  interface ProvidedContext {
    folder: string
    /** With `smoke`, each benchmark runs only once, on the quick build, to show that it works. */
    mode: (typeof MODES)[number]
  }
}

export function setup(project: TestProject): () => void {
  const { root } = project.config
  const mode = process.env.TETRALOG_BENCH as (typeof MODES)[number]
  if (!MODES.includes(mode)) throw new Error('TETRALOG_BENCH must be smoke, save or compare.')
  const build = (): void => {
    const words = [join(root, 'scripts/build.mjs'), ...(mode === 'smoke' ? [] : ['--release'])]
    execFileSync(process.execPath, words, { stdio: 'inherit' })
  }
  build()
  project.onTestsRerun(build)

  // The system's temporary directory may be in memory, where a sync costs nothing.
  const parent = join(root, '.tetralog')
  mkdirSync(parent, { recursive: true })
  const folder = mkdtempSync(join(parent, 'api-'))
  project.provide('folder', folder)
  project.provide('mode', mode)
  return () => rmSync(folder, { recursive: true, force: true })
}
