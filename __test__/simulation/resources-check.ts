// Checks that a process which has closed its stores holds no more than before it opened them.
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { temporaryFolder } from '../helpers/stores.js'

export interface Resources {
  readonly descriptors: string[]
  readonly threads: number
  readonly heapMiB: number
  /** The blocks of `malloc()` that have not been freed. */
  readonly allocatedMiB: number
  readonly anonymousMiB: number
}

/** Returns the path of the addon with which `resources.mjs` measures native memory. */
export function compileMallocAddon(): string {
  const source = fileURLToPath(new URL('./malloc.c', import.meta.url))
  const addon = join(temporaryFolder(), 'malloc.node')
  execFileSync('cc', ['-shared', '-fPIC', '-o', addon, source])
  return addon
}

export function expectReleased(before: Resources, after: Resources): void {
  expect(after.descriptors.filter((one) => !before.descriptors.includes(one))).toEqual([])
  expect(after.threads).toBeLessThanOrEqual(before.threads)
  // Compiled code and the reusable buffers of the package stay.
  expect(after.heapMiB - before.heapMiB).toBeLessThan(32)
  expect(after.allocatedMiB - before.allocatedMiB).toBeLessThan(32)
  expect(after.anonymousMiB - before.anonymousMiB).toBeLessThan(200)
}
