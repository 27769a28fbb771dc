// What a process holds of the machine. Only Linux tells.
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

// The thread pool of Node.js starts at its first use, and must not be taken for threads that a store has left.
await stat('.')

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc')

function descriptors() {
  return readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      return [readlinkSync(`/proc/self/fd/${descriptor}`)]
    } catch {
      // It was the descriptor of the listing itself, or has been closed since.
      return []
    }
  })
}

/** Returns the removed files below a folder that are still open or mapped, and so still take disk space. */
export function heldFiles(folder) {
  collectGarbage()
  const mapped = readFileSync('/proc/self/maps', 'utf8').match(/\/.*/g)
  const isHeld = (path) => path.startsWith(folder) && path.endsWith('(deleted)')
  return [...new Set([...descriptors(), ...mapped].filter(isHeld))]
}

/** `mallocAddon` is the path of the compiled `malloc.c`. */
export function resources(mallocAddon) {
  collectGarbage()
  const allocated = createRequire(import.meta.url)(mallocAddon)()
  const { heapUsed, external } = process.memoryUsage()
  const status = readFileSync('/proc/self/status', 'utf8')
  return {
    descriptors: descriptors(),
    threads: Number(/Threads:\s+(\d+)/.exec(status)[1]),
    heapMiB: (heapUsed + external) / 2 ** 20,
    allocatedMiB: allocated / 2 ** 20,
    anonymousMiB: Number(/RssAnon:\s+(\d+)/.exec(status)[1]) / 1024,
  }
}
