// store.serve(): starts a server in a thread of its own, so that neither a busy program stops the clients, nor they the program.
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import type { ServeSettings } from '../arguments/serve-options.js'
import { type LentSettings, lend } from '../cluster/lent-journal.js'
import { closed, invalidArgument } from '../engine/errors.js'
import type { OpenStore } from '../lifecycle/parts.js'
import { emitWarning } from '../platform.js'
import type { Serving } from '../types/serving.js'
import { Channel, LOCAL_MAX_BYTES, overPort } from './channel.js'
import { Connection } from './connection.js'
import { type ErrorData, fromData, toData } from './errors.js'
import { startThread } from './threads.js'

/** How the thread gets at the store: as one more opening of a shared directory, or attached to this one. */
export type Served = { readonly settings: ServeSettings } & (
  | {
      readonly shared: Omit<NonNullable<OpenStore['shared']>, 'node'>
      readonly node: LentSettings | undefined
    }
  | { readonly key: string; readonly path: string | undefined; readonly port: MessagePort }
)

export interface ServerNews {
  readonly listening?: Omit<Serving, 'close'>
  readonly error?: ErrorData
}

export async function serve(open: OpenStore, settings: ServeSettings): Promise<Serving> {
  const { session, shutdown, shared, path } = open
  if (session.isRemote)
    throw invalidArgument('serve()', 'needs the files of the store: call it where they are')
  if (session.closed || shutdown.isClosing) throw closed()
  const { port1, port2: port } = new MessageChannel()
  const { node: own, ...options } = shared ?? {}
  const node = own && lend(own)
  const served: Served =
    shared === undefined
      ? { settings, key: session.addon.key(), path, port }
      : { settings, shared: options as typeof shared, node }
  const worker = startThread(
    'server',
    served,
    shared === undefined ? [port] : node ? [node.port] : [],
  )
  const terms = {
    open,
    right: 'admin',
    maxBytes: LOCAL_MAX_BYTES,
    admit: () => ({ key: session.addon.key() }),
  } as const
  const connection =
    shared === undefined
      ? new Connection(new Channel(overPort(port1), LOCAL_MAX_BYTES), terms)
      : undefined
  let failure = toData(closed())
  const ended = new Promise((resolve) => worker.on('exit', resolve)).then(() => connection?.close())
  const close = async (): Promise<void> => {
    worker.postMessage('end')
    await ended
  }
  void ended.then(shutdown.add('servers', close))
  return new Promise((resolve, reject) => {
    worker.on('message', ({ listening, error }: ServerNews) => {
      if (listening !== undefined) resolve({ ...listening, close })
      failure = error ?? failure
    })
    worker.on('error', (error) => {
      failure = toData(error)
      emitWarning(`The server has stopped: ${error.stack}`, {
        type: 'TetralogWarning',
        code: 'TETRALOG_SERVER_STOPPED',
      })
    })
    void ended.then(() => reject(fromData(failure)))
  })
}
