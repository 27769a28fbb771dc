// @ts-check
// Copies what Cargo has compiled from one of its folders to another, except for the project's own crates. Those are always
// compiled from their sources, and Cargo checks by itself that each copied dependency still fits.
import { cpSync, existsSync } from 'node:fs'
import { join, relative } from 'node:path'
import { hostTarget } from './toolchain.mjs'

/** The profiles of the tests and the lints. */
const PROFILES = ['quick', 'debug']

/**
 * @param {string} from No build may be running there.
 * @param {string} to
 */
export function copyDependencies(from, to) {
  // With a named target, macros and build scripts are in the first of these folders, and libraries in the second.
  for (const profile of PROFILES.flatMap((name) => [name, join(hostTarget(), name)])) {
    if (!existsSync(join(from, profile)) || existsSync(join(to, profile))) continue
    cpSync(join(from, profile), join(to, profile), {
      recursive: true,
      preserveTimestamps: true,
      // Without its fingerprint, which is named after the crate, Cargo uses no file of a crate.
      filter: (path) => !/tetralog|incremental/.test(relative(from, path)),
    })
  }
}
