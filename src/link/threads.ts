// Starts the threads of the link.
import { isAbsolute, join } from 'node:path'
import { type TransferListItem, Worker } from 'node:worker_threads'
import { invalidArgument } from '../engine/errors.js'
import { emitWarning, getBuiltinModule } from '../platform.js'

/** A warning of a thread, which the program would not hear of there. */
export interface ThreadWarning {
  readonly warning: {
    readonly message: string
    readonly name: string
    readonly code: string | undefined
  }
}

/** Finds the program of a thread in the installed package, because a bundle has only what was imported. */
function programOf(name: string): string {
  const own =
    typeof __filename === 'string' && isAbsolute(__filename) ? __filename : import.meta.url
  try {
    const manifest = getBuiltinModule('node:module')
      .createRequire(own)
      .resolve('tetralog/package.json')
    return join(manifest, `../dist/src/link/threads/${name}.js`)
  } catch (cause) {
    const problem =
      'needs threads, whose programs are not in a bundle: install tetralog where the bundle runs'
    throw invalidArgument(name === 'server' ? 'serve()' : 'options.shared', problem, undefined, {
      cause,
    })
  }
}

export function startThread(
  name: 'writer' | 'blocking' | 'server',
  workerData: unknown,
  transferList: TransferListItem[] = [],
): Worker {
  // The program's own options, such as loaders and `--input-type`, are not for these.
  const worker = new Worker(programOf(name), {
    workerData,
    transferList,
    execArgv: [],
    name: `tetralog ${name}`,
  })
  return worker.on('message', ({ warning }: Partial<ThreadWarning>) => {
    if (warning !== undefined)
      emitWarning(warning.message, {
        type: warning.name,
        ...(warning.code && { code: warning.code }),
      })
  })
}
