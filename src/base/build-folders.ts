// Warns of data in a folder that a build tool deletes. A folder counts only if its name or a file in it is proof of the
// tool, because a `dist` or `build` may be anybody's.
import { closeSync, existsSync, openSync, readSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { SMALL_FILE_BYTES } from './bounded-reads.js'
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

export function warnIfInBuildFolder(what: 'store' | 'backup' | 'bucket', directory: string): void {
  try {
    // The tools delete a symbolic link, but not its target.
    const real = realpathSync.native(directory)
    for (let path = real; path !== dirname(path); path = dirname(path)) {
      const tool = toolThatDeletes(path)
      // A process may open a store for each tenant.
      if (tool === undefined || !isFirstWarning('build folder', what)) continue
      warn(
        'TETRALOG_EPHEMERAL',
        `The ${what} in ${real} is inside ${dirname(path)}, which ${tool} deletes in its next build. Move it out of that folder, and use an absolute path.`,
      )
    }
  } catch {
    // A sandbox may deny access.
  }
}
