// Keeps data out of the folders that build tools delete. A folder counts only if its name or a file in it is proof of the
// tool, because a `dist` or `build` may be anybody's.
import { closeSync, existsSync, openSync, readdirSync, readSync, realpathSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { SMALL_FILE_BYTES } from './bounded-reads.js'
import { invalidArgument } from './errors.js'
import { isFirstWarning, warn } from './warnings.js'

/** The entries of its folder that `next build` keeps. */
const KEPT_BY_NEXT = ['cache', 'dev', 'diagnostics']

/** Whether the project in a folder has `nest build` empty its output folder, as new projects do. */
function isCleanedByNest(project: string): boolean {
  const settings = join(project, 'nest-cli.json')
  if (!existsSync(settings)) return false
  const [file, bytes] = [openSync(settings, 'r'), Buffer.alloc(SMALL_FILE_BYTES)]
  try {
    return /"deleteOutDir"\s*:\s*true/.test(bytes.toString('utf8', 0, readSync(file, bytes)))
  } finally {
    closeSync(file)
  }
}

/** Returns the tool that deletes `path` when it empties the parent folder. */
function toolThatDeletes(path: string): string | undefined {
  const folder = dirname(path)
  const name = basename(folder)
  const has = (file: string): boolean => existsSync(join(folder, file))
  // The option `distDir` gives the folder another name.
  if (name === '.next' || has('required-server-files.json'))
    return KEPT_BY_NEXT.includes(basename(path)) ? undefined : 'Next.js'
  if (name === 'dist' && has('main.js') && isCleanedByNest(dirname(folder))) return 'NestJS'
  if (name === '.nuxt') return 'Nuxt'
  return name === '.output' && has('nitro.json') ? 'Nitro or Nuxt' : undefined
}

type Kind = 'store' | 'backup' | 'bucket'

/** The tools delete a symbolic link, but not its target. The path need not exist yet. */
function realPathOf(path: string): string {
  if (existsSync(path) || path === dirname(path)) return realpathSync.native(path)
  return join(realPathOf(dirname(path)), basename(path))
}

/** Says which build deletes a directory, if any does. */
function threatTo(directory: string): string | undefined {
  try {
    for (let path = realPathOf(resolve(directory)); path !== dirname(path); path = dirname(path)) {
      const tool = toolThatDeletes(path)
      if (tool !== undefined)
        return `is inside ${dirname(path)}, which ${tool} deletes in its next build`
    }
  } catch {
    // A sandbox may deny access.
  }
  return undefined
}

const exists = (what: Kind, directory: string): boolean =>
  what === 'bucket'
    ? existsSync(directory) && readdirSync(directory).length > 0
    : existsSync(join(directory, 'MANIFEST'))

/** Refuses to create something in a build folder. What is there already stays usable, so that it can be moved. */
export function refuseNewInBuildFolder(what: Kind, directory: string): void {
  const threat = threatTo(directory)
  if (threat === undefined || exists(what, directory)) return
  const example = `${what === 'bucket' ? 'file:' : ''}/var/lib/shop/${what}`
  const problem = `${threat}, so no ${what} is created there: use an absolute path outside that folder, such as '${example}'`
  throw invalidArgument(resolve(directory), problem)
}

export function warnIfInBuildFolder(what: Kind, directory: string): void {
  const threat = threatTo(directory)
  // A process may open a store for each tenant.
  if (threat === undefined || !isFirstWarning('build folder', what)) return
  warn(
    'TETRALOG_EPHEMERAL',
    `The ${what} in ${resolve(directory)} ${threat}. Move it out of that folder, and use an absolute path.`,
  )
}
