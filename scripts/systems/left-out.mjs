// @ts-check
// The project's tests that cannot run on a system, and why.

const WINDOWS = ['win32-x64-msvc']

/** @type {readonly { test: string, systems: readonly string[], reason: string }[]} `test` is a part of the name. */
const LEFT_OUT = [
  {
    test: 'names the process that holds the lock, not the last writer',
    systems: ['portable', ...WINDOWS],
    reason: 'It locks with the command flock, and only Linux reports the pid of such a program.',
  },
  {
    test: 'if it is a pipe with a name',
    systems: WINDOWS,
    reason: 'Windows has no mkfifo.',
  },
  {
    test: 'ends with an error when the store is repaired',
    systems: WINDOWS,
    reason: 'It overwrites a mapped file, which Windows refuses.',
  },
  {
    test: 'neither keep the files nor lose their place',
    systems: WINDOWS,
    reason: 'Readers do keep files on Windows: the platform check tests that compact() reports it.',
  },
  {
    test: 'a folder that is taken away',
    systems: WINDOWS,
    reason: 'The engine relies on Windows to refuse that for an open store; wine allows a move.',
  },
  {
    test: 'followers say so when',
    systems: WINDOWS,
    reason: 'They too remove the folder of an open store, and wine cannot create symbolic links.',
  },
  {
    test: 'events whose files were cut after closing',
    systems: WINDOWS,
    reason: 'Events need no file on Windows, so they stay readable.',
  },
]

/**
 * Prints which tests are left out on a system, and returns the arguments with which vitest leaves them out.
 *
 * @param {string} system
 */
export function exclusionsOn(system) {
  const leftOut = LEFT_OUT.filter(({ systems }) => systems.includes(system))
  for (const { test, reason } of leftOut) console.log(`Left out: "${test}". ${reason}`)
  const names = leftOut.map(({ test }) => test.replace(/[^\w ]/g, '\\$&'))
  return names.length > 0 ? [`--testNamePattern=^(?!.*(${names.join('|')}))`] : []
}
