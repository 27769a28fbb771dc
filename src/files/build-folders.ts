// Keeps data out of the folders that build tools delete. A folder counts only if its name or a file in it is proof of the
// tool, because a `dist` or `build` may be anybody's.
import { closeSync, existsSync, openSync, readSync, realpathSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { invalidArgument } from '../core/errors/errors.js'
import { SMALL_FILE_BYTES } from './bounded-reads.js'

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

/** Refuses to write in a build folder. What is there already can still be read, or moved. */
export function refuseBuildFolder(what: Kind, directory: string): void {
  const threat = threatTo(directory)
  if (threat === undefined) return
  const example = `${what === 'bucket' ? 'file:' : ''}/var/lib/shop/${what}`
  const problem = `${threat}, so no ${what} is written there: use an absolute path outside that folder, such as '${example}'. If the ${what} exists already, move it there`
  throw invalidArgument(resolve(directory), problem)
}
