// @ts-check
// The systems that run on a Linux machine with x64, and how Node.js is started on each.
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { testEngineInWine, testPortableEngine } from './engine.mjs'
import { Missing, muslNode, muslRoot, need, officialNode, workFolder } from './fetch.mjs'
import { wineNode } from './wine.mjs'

/**
 * @typedef {object} Node
 * @property {readonly string[]} command
 * @property {NodeJS.ProcessEnv} [env]
 *
 * @typedef {object} System
 * @property {string} name
 * @property {string} platform The platform of its Node.js and its addon.
 * @property {string} how How it runs, for the summary.
 * @property {() => Promise<Node>} prepare Fetches what it needs, or throws `Missing`.
 * @property {(node: Node) => Promise<import('../totals.mjs').Totals>} [testEngine] Runs the engine's Rust tests.
 * @property {boolean} [isEmulated] Whether its processor is emulated, which is slow.
 */

/** Where Debian's libraries for arm64 are. */
const ARM_GLIBC = '/usr/aarch64-linux-gnu'

/** @param {string} word */
const quoted = (word) => `'${word.replaceAll("'", "'\\''")}'`

/**
 * Wraps a Node.js that needs an emulator or a loader in a shell script. The script becomes its `process.execPath`, so that
 * child processes start the same way.
 *
 * @param {string} name
 * @param {readonly string[]} command
 * @returns {Node}
 */
function throughScript(name, command) {
  const script = join(workFolder, `${name}.sh`)
  const preload = join(workFolder, `${name}.cjs`)
  writeFileSync(preload, `process.execPath = ${JSON.stringify(script)}\n`)
  const words = [...command, '--require', preload].map(quoted).join(' ')
  writeFileSync(script, `#!/bin/sh\nexec ${words} "$@"\n`, { mode: 0o755 })
  return { command: [script] }
}

function qemu() {
  const command = 'qemu-aarch64-static'
  need('arm64 runs in qemu: on Debian, install qemu-user-static', [command, '--version'])
  // Signed pointers are slow to emulate, and this processor has none.
  return [command, '-cpu', 'cortex-a72']
}

async function armWithGlibc() {
  const emulator = qemu()
  if (
    !['libstdc++.so.6', 'libatomic.so.1'].every((name) => existsSync(`${ARM_GLIBC}/lib/${name}`))
  ) {
    throw new Missing(
      'arm64 needs its libraries: on Debian, install libstdc++6-arm64-cross and libatomic1-arm64-cross.',
    )
  }
  return throughScript('arm64-gnu', [
    ...emulator,
    '-L',
    ARM_GLIBC,
    await officialNode('linux-arm64'),
  ])
}

const armWithMusl = async () =>
  throughScript('arm64-musl', [...qemu(), '-L', await muslRoot('arm64'), await muslNode('aarch64')])

const x64WithMusl = async () =>
  throughScript('x64-musl', [
    join(await muslRoot('amd64'), 'lib/ld-musl-x86_64.so.1'),
    await muslNode('x86_64'),
  ])

const x64WithGlibc = async () => ({ command: [await officialNode('linux-x64')] })

/** @type {(name: string, how: string, prepare: () => Promise<Node>) => System} */
const system = (name, how, prepare) => ({ name, platform: name, how, prepare })

/** @type {readonly System[]} */
export const systems = [
  system('linux-x64-gnu', 'natively', x64WithGlibc),
  system('linux-x64-musl', 'natively', x64WithMusl),
  {
    ...system('portable', "macOS's code on Linux", x64WithGlibc),
    platform: 'linux-x64-gnu',
    testEngine: testPortableEngine,
  },
  { ...system('win32-x64-msvc', 'in wine', wineNode), testEngine: testEngineInWine },
  { ...system('linux-arm64-gnu', 'in qemu', armWithGlibc), isEmulated: true },
  { ...system('linux-arm64-musl', 'in qemu', armWithMusl), isEmulated: true },
]
