// @ts-check
// The project's TypeScript tests that cannot run on a system, and why. Tests that skip themselves are not listed here.
import { platforms } from '../platforms/list.mjs'

/**
 * Names a system of `npm run test:systems` that runs in a clone which was installed for another platform.
 *
 * @param {string} platform
 */
export const guest = (platform) => `${platform} as a guest`
/** @param {string[]} platforms */
const alsoAsGuests = (...platforms) => [...platforms, ...platforms.map(guest)]

const MAC = ['darwin-arm64', 'darwin-x64']
const WINDOWS = alsoAsGuests('win32-x64-msvc')
const MUSL = alsoAsGuests('linux-x64-musl', 'linux-arm64-musl')
const WINE = [guest('win32-x64-msvc')]
const GUESTS = platforms.map(({ name }) => guest(name))

/**
 * @typedef {object} LeftOut
 * @property {readonly string[]} [tests] Parts of the full names of tests.
 * @property {readonly string[]} [files] Paths of test files.
 * @property {readonly string[]} [tags]
 * @property {readonly string[]} systems Names of platforms or guests, or `portable` for the engine's macOS code on Linux.
 * @property {string} reason
 */

/** @type {readonly LeftOut[]} */
export const LEFT_OUT = [
  {
    tags: ['faults'],
    systems: [...MAC, ...WINDOWS],
    reason: 'The addon with faults is built only on Linux.',
  },
  {
    tests: ['names the process that holds the lock, not the last writer'],
    systems: ['portable', ...MAC, ...WINDOWS],
    reason: 'It locks with the command flock, and only Linux reports the pid of such a program.',
  },
  {
    tests: ['the addon runs with the glibc that Node.js asks for'],
    systems: MUSL,
    reason: 'It reads the addon for glibc.',
  },
  {
    tests: [
      'leads to its next address when the node at the first one',
      'is resolved again after a failure',
      'is what TLS verifies, at each address',
    ],
    systems: MAC,
    reason: 'They listen on 127.0.39.1, and macOS has only 127.0.0.1 on loopback.',
  },
  {
    tests: ['tells file names exactly, whatever their bytes are', 'copes with strange file names'],
    systems: [...MAC, ...WINDOWS],
    reason: 'The file system refuses some of these names.',
  },
  {
    tests: [
      'import from an input that says nothing ends at the first',
      'follow shows events as they come, until it is interrupted',
      'follow shows what a server stores, and a signal ends it',
      'SIGINT leaves no store',
      ...['SIGINT ends', 'SIGTERM ends', 'SIGHUP ends'],
      'and ends with 0 on SIGTERM',
      'compresses if its variable',
      'two servers with one journal are a cluster',
      'serve logs refusals',
      "a read-only server shows a node's backup",
      'the service answers as shown, also after a restart',
      'the shop goes on while nodes are killed',
      'a killed shop leaves no server',
      'the shop stops at once and in order',
      'an address is only in the order lists',
    ],
    systems: WINDOWS,
    reason: 'They stop a process with a signal, which it cannot handle on Windows.',
  },
  {
    files: ['__test__/sql/kills.test.ts'],
    systems: WINDOWS,
    reason: 'It freezes processes with SIGSTOP.',
  },
  {
    files: ['__test__/process/rights.test.ts'],
    systems: WINDOWS,
    reason: 'Windows has no umask, and its files have no POSIX modes.',
  },
  {
    files: ['scripts/build.test.mjs'],
    tests: ['the commands work with curl', 'succeed, one after the other'],
    systems: WINDOWS,
    reason: 'They run scripts for a POSIX shell.',
  },
  {
    files: ['contents', 'installing', 'peers', 'runtimes', 'yarn'].map(
      (name) => `__test__/package/${name}.test.ts`,
    ),
    tests: ['no link on a page of the package leads out of it'],
    systems: WINDOWS,
    reason: 'They start npm without a shell, and on Windows it is a batch file.',
  },
  {
    tests: [
      'says so, and leaves no store behind',
      'a command does not ask for keys that cannot encrypt an imported event',
      'an import finds the leader, and copies a follower',
    ],
    systems: WINDOWS,
    reason: 'On Windows, a failed import leaves the empty store that it has created.',
  },
  {
    tests: ['if it is a pipe with a name'],
    systems: WINDOWS,
    reason: 'Windows has no mkfifo.',
  },
  {
    tests: ['ends with an error when the store is repaired'],
    systems: WINDOWS,
    reason: 'It overwrites a mapped file, which Windows refuses.',
  },
  {
    tests: ['neither keep the files nor lose their place'],
    systems: WINDOWS,
    reason: 'Readers do keep files on Windows: the platform check tests that compact() reports it.',
  },
  {
    tests: ['a folder that is taken away', 'followers say so when'],
    systems: WINDOWS,
    reason: 'They remove the folder of an open store, which Windows refuses.',
  },
  {
    tests: ['events whose files were cut after closing'],
    systems: WINDOWS,
    reason: 'Events need no file on Windows, so they stay readable.',
  },
  {
    files: [
      ...['examples/docs.test.ts', 'examples/tutorial.test.ts'],
      ...['groups', 'kills', 'streams'].map((name) => `__test__/kurrent/${name}.test.ts`),
    ],
    systems: GUESTS,
    reason: "The clone has TypeScript and KurrentDB's client only for its own platform.",
  },
  {
    files: [
      'examples/links.test.ts',
      ...['git', 'import-history'].map((name) => `examples/git-history/${name}.test.ts`),
    ],
    systems: WINE,
    reason: 'Wine has no git.',
  },
  {
    tests: ["a link's target counts, and not its name", 'only the installed package can see'],
    systems: WINE,
    reason: 'Wine cannot create links.',
  },
  {
    tests: ['can be read by another process while it is replaced'],
    systems: WINE,
    reason: 'Wine 8 cannot replace an open file in one step, so a reader may find none.',
  },
]

/** @param {string} system */
export const leftOutOn = (system) => LEFT_OUT.filter(({ systems }) => systems.includes(system))

/** The systems whose list has been printed. */
const named = new Set()

/**
 * Prints which tests are left out on a system, unless that has been printed before.
 *
 * @param {string} system
 */
export function nameLeftOut(system) {
  if (named.has(system)) return
  named.add(system)
  for (const { tests = [], files = [], tags = [], reason } of leftOutOn(system)) {
    const all = [
      ...tags.map((tag) => `the tag ${tag}`),
      ...files,
      ...tests.map((name) => `"${name}"`),
    ]
    console.log(`Left out: ${all.join(', ')}. ${reason}`)
  }
}
