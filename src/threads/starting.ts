// Starts the worker threads of shared stores, servers and buckets.
import { totalmem } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import type { Transferable, Worker } from 'node:worker_threads'
import { emitWarning, getBuiltinModule } from '../core/loop/platform.js'
import { requireInstalled } from '../files/installed.js'

/** A warning that a thread forwards, because the program's listeners would not see it there. */
export interface ThreadWarning {
  readonly warning: {
    readonly message: string
    readonly name: string
    readonly code: string | undefined
  }
}

/** The threads' entry points in the package. Keep `runtimeFiles()` in binding.mjs in step with them. */
const PROGRAMS = {
  writer: 'dist/src/open/shared/writer-thread.js',
  blocking: 'dist/src/remote/shared/blocking-thread.js',
  server: 'dist/src/server/thread.js',
  bucket: 'dist/src/bucket/store/thread.js',
} as const

const NEEDED_BY: Readonly<Record<keyof typeof PROGRAMS, string>> = {
  writer: 'options.shared',
  blocking: 'options.shared',
  server: 'serve()',
  bucket: 'options.bucket',
}

/**
 * V8 collects the whole heap when buffers grow by about 8 MB between two collections of the young generation. With the
 * default size of that generation, a server that sends events triggers this several times a second, and takes a third
 * longer.
 */
const SERVER_HEAP = { maxYoungGenerationSizeMb: 24 }
/** With this much memory or less, V8's default is already no larger than `SERVER_HEAP`. */
const SMALL_MEMORY_BYTES = 2 * 1024 ** 3

const hasMuchMemory = (): boolean =>
  Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY) > SMALL_MEMORY_BYTES

function programOf(name: keyof typeof PROGRAMS): string {
  const { resolve } = requireInstalled(
    NEEDED_BY[name],
    'needs threads, whose programs are not in a bundle',
  )
  return join(resolve('tetralog/package.json'), '..', PROGRAMS[name])
}

/**
 * For each running bucket's thread that this one has started, the function that ends it. A thread calls these functions
 * before it exits. Otherwise Node.js would terminate its children, perhaps while they are opening a file.
 */
export const childThreads = new Set<() => Promise<void>>()

export function startThread(
  name: keyof typeof PROGRAMS,
  workerData: unknown,
  transferList: Transferable[] = [],
): Worker {
  // The program's Node.js options, such as loaders and `--input-type`, must not apply to these threads. The exception
  // is Yarn Plug'n'Play, which needs its loader to find packages.
  const { NODE_OPTIONS: _, ...env } = process.env
  // If Turbopack sees an imported `Worker` with a computed path, it compiles every file nearby, and fails on the types.
  const threads = getBuiltinModule('node:worker_threads')
  const worker = new threads.Worker(programOf(name), {
    workerData,
    transferList,
    execArgv: [],
    env: process.versions.pnp === undefined ? env : process.env,
    name: `tetralog ${name}`,
    ...(name === 'server' && hasMuchMemory() && { resourceLimits: SERVER_HEAP }),
  })
  return worker.on('message', ({ warning }: Partial<ThreadWarning>) => {
    if (warning !== undefined)
      emitWarning(warning.message, {
        type: warning.name,
        ...(warning.code && { code: warning.code }),
      })
  })
}

const endingAtExit = new Set<Worker>()

function terminateAll(): void {
  for (const worker of endingAtExit) void worker.terminate()
}

/**
 * Stops a thread as soon as its parent begins to exit. Node.js does so only after the 'exit' listeners, which may remove
 * or copy the files that the thread writes. A system call that it has already requested may still take effect.
 */
export function terminateAtExit(worker: Worker): void {
  if (endingAtExit.size === 0) process.prependListener('exit', terminateAll)
  endingAtExit.add(worker)
  worker.once('exit', () => {
    endingAtExit.delete(worker)
    if (endingAtExit.size === 0) process.off('exit', terminateAll)
  })
}
