// @ts-check
// Generates an API Extractor report for each entry point. A report has every public type without its comments, so it changes
// only when the types do.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CompilerState, Extractor, ExtractorConfig } from '@microsoft/api-extractor'
import { COMPILER_OPTIONS, ENTRIES, root } from './project.mjs'

/** @returns {import('./project.mjs').Files} */
export function apiReports() {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-api-'))
  const files = new Map()
  /** @type {CompilerState | undefined} One compiler run serves all entry points. */
  let compilerState
  try {
    for (const entry of ENTRIES) {
      const config = configOf(entry, folder)
      compilerState ??= CompilerState.create(config)
      const { succeeded } = Extractor.invoke(config, {
        compilerState,
        localBuild: true,
        messageCallback(message) {
          message.handled = message.logLevel !== 'error'
        },
      })
      if (!succeeded) throw new Error(`API Extractor failed for ${entry.name}.`)
      const report = tidied(readFileSync(join(folder, `${entry.id}.api.md`), 'utf8'), entry.name)
      const [main] = files.values()
      files.set(`api-reports/${entry.id}.api.md`, main ? withoutTypesOf(main, report) : report)
    }
  } finally {
    rmSync(folder, { recursive: true })
  }
  return files
}

/**
 * Removes the types that an entry point only uses, if the main report has them. Otherwise every entry point that takes a
 * `Store` would repeat most of the main report.
 *
 * @param {string} main
 * @param {string} report
 */
function withoutTypesOf(main, report) {
  const known = new Set(main.split('\n\n').map((block) => block.replace(/^export /, '')))
  return report
    .split('\n\n')
    .filter((block) => !(/^(interface|type|class) /.test(block) && known.has(block)))
    .join('\n\n')
}

/**
 * Names the entry point in the title, and removes the marks that change when a comment is added.
 *
 * @param {string} report
 * @param {string} name
 */
const tidied = (report, name) =>
  report
    .replace(/"tetralog"/, `"${name}"`)
    .replaceAll(/^ *\/\/ (@public ?)?(\(undocumented\)|\(No @packageDocumentation.*)?\n/gm, '')

/**
 * @param {(typeof ENTRIES)[number]} entry
 * @param {string} folder
 */
function configOf({ id, declarations }, folder) {
  const files = ENTRIES.map((entry) => entry.declarations)
  return ExtractorConfig.prepare({
    configObjectFullPath: undefined,
    packageJsonFullPath: join(root, 'package.json'),
    configObject: {
      projectFolder: root,
      mainEntryPointFilePath: declarations,
      newlineKind: 'lf',
      compiler: { overrideTsconfig: { compilerOptions: COMPILER_OPTIONS, files } },
      apiReport: {
        enabled: true,
        reportFileName: id,
        reportFolder: folder,
        reportTempFolder: join(folder, 'temp'),
        // A type that is not exported still shapes the signatures that use it.
        includeForgottenExports: true,
      },
    },
  })
}
