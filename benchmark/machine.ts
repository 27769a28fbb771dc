// The machine on which the results were measured.
import { spawnSync } from 'node:child_process'
import { readFileSync, realpathSync } from 'node:fs'
import os from 'node:os'
import { resolve } from 'node:path'
import addon from '#binding'
import { inProject, resultsFolder } from './options.js'

export interface Machine {
  readonly cpu: string
  readonly cores: number
  readonly memoryGiB: number
  readonly system: string
  readonly fileSystem: string
}

export interface Versions {
  readonly node: string
  readonly tetralog: string
  readonly build: string
  /** The last commit that changed the product, if git knows it. */
  readonly commit?: string
}

/** The beginning of every file of results. */
export interface Header {
  readonly date: string
  readonly machine: Machine
  readonly versions: Versions
}

/** Only a release build tells of speed, so no other may replace the published results. */
export function describeRun(folder: string, results: string): Header {
  const versions = describeVersions()
  if (versions.build !== 'release' && versions.build !== 'symbols') {
    const advice = 'This addon is not built for speed: run "npm run build -- --release"'
    if (resolve(results) === resultsFolder) throw new Error(`${advice} first.`)
    console.log(`${advice} before you rely on these figures.`)
  }
  return { date: new Date().toISOString(), machine: describeMachine(folder), versions }
}

function describeMachine(folder: string): Machine {
  const cpus = os.cpus()
  return {
    cpu: `${cpus[0]?.model.trim() ?? 'unknown'}${cpuFamily()}`,
    cores: cpus.length,
    memoryGiB: Math.round(os.totalmem() / 2 ** 30),
    system: `${os.type()} ${os.release()} ${os.arch()}`,
    fileSystem: fileSystemOf(folder),
  }
}

/** Virtual machines show the same model for processors of different generations. */
function cpuFamily(): string {
  if (process.platform !== 'linux') return ''
  const [, family] = /^cpu family\s*: (\d+)/m.exec(readFileSync('/proc/cpuinfo', 'utf8')) ?? []
  return family === undefined ? '' : ` (family ${family})`
}

/** Gives the versions of Node.js and Tetralog, and how the addon was built. */
function describeVersions(): Versions {
  const { builtFrom, version } = addon as { builtFrom?: () => string; version: () => string }
  // The addon of an older clone does not say it.
  const build = builtFrom?.().split('-').at(-1) ?? 'release'
  const log = ['log', '-1', '--format=%h', '--', 'src', 'crates/core/src', 'crates/node/src']
  const commit = spawnSync('git', log, { cwd: inProject('.'), encoding: 'utf8' }).stdout?.trim()
  return { node: process.version, tetralog: version(), build, ...(commit && { commit }) }
}

/** Gives the type of a folder's file system, which is that of the mount with the longest path above it. */
function fileSystemOf(folder: string): string {
  const path = `${realpathSync(folder)}/`
  let found = { at: '', type: 'unknown' }
  for (const line of readMounts()) {
    const [, at = '', type = ''] = line.split(' ')
    const isAbove = path.startsWith(at.endsWith('/') ? at : `${at}/`)
    if (isAbove && at.length >= found.at.length) found = { at, type }
  }
  return found.type
}

function readMounts(): string[] {
  try {
    return readFileSync('/proc/mounts', 'utf8').split('\n')
  } catch {
    return []
  }
}
