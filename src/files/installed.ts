// Finds the installed package at run time. A program's bundle has only the files that it imports, so others are loaded
// this way.
import { isAbsolute } from 'node:path'
import { invalidArgument } from '../core/errors/errors.js'
import { getBuiltinModule } from '../core/loop/platform.js'

/**
 * Returns a `require` that resolves from the installed package. If it is not installed, throws an error about
 * `argument`.
 */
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
