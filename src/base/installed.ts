// Finds the installed package, because a bundle has only what was imported.
import { isAbsolute } from 'node:path'
import { invalidArgument } from './errors.js'
import { getBuiltinModule } from './platform.js'

/** Returns `require` as the installed package has it. If there is none, it throws that `argument` has a `problem`. */
export function requireInstalled(argument: string, problem: string): NodeJS.Require {
  const own =
    typeof __filename === 'string' && isAbsolute(__filename) ? __filename : import.meta.url
  const { createRequire } = getBuiltinModule('node:module')
  try {
    return createRequire(createRequire(own).resolve('tetralog/package.json'))
  } catch (cause) {
    const advice = `${problem}: install tetralog where the bundle runs`
    throw invalidArgument(argument, advice, undefined, { cause })
  }
}
