// Lets the writer thread of a shared store use the journal. The journal is an object that the application created, so
// its methods must run in the application's thread.
import { isUint8Array } from 'node:util/types'
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { messageOf } from '../base/describe.js'
import type { NodeSettings } from '../log/node-settings.js'
import type { Journal, JournalCallOptions, JournalItem } from '../types/index.js'
import { tryWatch } from './timeout-journal.js'

type Method = 'put' | 'read' | 'last' | 'prune' | 'close'
type Limits = Omit<JournalCallOptions, 'onProgress'>
type Request =
  | {
      readonly id: number
      readonly method: Method
      readonly given: unknown[]
      readonly options: Limits
    }
  | { readonly watches: boolean }
type Reply =
  | { readonly id: number; readonly value?: unknown; readonly failure?: string }
  | { readonly progressOf: number }
  | 'wake'

/** A node's settings in a form that can be posted to a thread. `port` must be in the transfer list. */
export interface ProxiedSettings {
  readonly port: MessagePort
  readonly label: string | undefined
  readonly maxItemBytes: number | undefined
  readonly canWatch: boolean
  readonly timeoutMs: number
  readonly link:
    | (Omit<NonNullable<NodeSettings['link']>, 'url'> & { readonly url: string })
    | undefined
}

/** Copies bytes that are a view of a larger buffer, because posting the view would send the whole buffer. */
const unshared = (bytes: Uint8Array): Uint8Array =>
  bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)

/** The application's side of the proxy. It runs the calls that arrive on the returned port. */
export function proxyJournal({ journal, timeoutMs, link }: NodeSettings): ProxiedSettings {
  const { port1: here, port2: port } = new MessageChannel()
  let unwatch: (() => void) | undefined
  const reply = (message: Reply): void => here.postMessage(message)
  const run = async (method: Method, given: unknown[]): Promise<unknown> => {
    const value: unknown = await Reflect.apply(journal[method], journal, given)
    // These results are unused, and a driver may return something that cannot be posted to a thread.
    if (method === 'prune' || method === 'close') return undefined
    return Array.isArray(value)
      ? value.map(({ n, item }: JournalItem) => ({ n, item: isUint8Array(item) && unshared(item) }))
      : value
  }
  here.on('message', (request: Request) => {
    if ('watches' in request) {
      unwatch?.()
      unwatch = request.watches ? tryWatch(journal, () => reply('wake')) : undefined
      return
    }
    const { id, method, given, options } = request
    const onProgress = (): void => reply({ progressOf: id })
    const hasOptions = journal.acceptsOptions === true && method !== 'close'
    run(method, hasOptions ? [...given, { ...options, onProgress }] : given)
      .then((value) => reply({ id, value }))
      .catch((error: NodeJS.ErrnoException) =>
        reply({ id, failure: messageOf(error) || messageOf(error?.code ?? error) }),
      )
  })
  here.on('close', () => unwatch?.()).unref()
  const canWatch = journal.watch !== undefined
  return {
    port,
    label: journal.label,
    maxItemBytes: journal.maxItemBytes,
    canWatch,
    timeoutMs,
    link: link && { ...link, url: link.url.href },
  }
}

/** The writer thread's side of the proxy. Returns settings whose journal sends its calls through the port. */
export function journalFromProxy({
  port,
  label,
  maxItemBytes,
  canWatch,
  timeoutMs,
  link,
}: ProxiedSettings): NodeSettings {
  const calls = new Map<
    number,
    {
      resolve(value: never): void
      reject(error: Error): void
      onProgress: (() => void) | undefined
    }
  >()
  let [lastId, onWake] = [0, (): void => {}]
  port.on('message', (reply: Reply) => {
    if (reply === 'wake') return onWake()
    if ('progressOf' in reply) return calls.get(reply.progressOf)?.onProgress?.()
    const call = calls.get(reply.id)
    calls.delete(reply.id)
    if (reply.failure === undefined) call?.resolve(reply.value as never)
    else call?.reject(new Error(reply.failure))
  })
  const call = (
    method: Method,
    given: unknown[],
    { onProgress, ...options }: JournalCallOptions = {},
  ): Promise<never> =>
    new Promise((resolve, reject) => {
      calls.set(++lastId, { resolve, reject, onProgress })
      port.postMessage({ id: lastId, method, given, options } satisfies Request)
    })
  const watch = (wake: () => void): (() => void) => {
    onWake = wake
    port.postMessage({ watches: true } satisfies Request)
    return () => port.postMessage({ watches: false } satisfies Request)
  }
  const journal: Journal = {
    label,
    acceptsOptions: true,
    maxItemBytes,
    put: (n, item, hashBefore, options) =>
      call('put', [n, unshared(item), unshared(hashBefore)], options),
    read: (after, options) => call('read', [after], options),
    last: (options) => call('last', [], options),
    prune: (below, options) => call('prune', [below], options),
    close: () => call('close', []),
    ...(canWatch && { watch }),
  }
  return { journal, timeoutMs, link: link && { ...link, url: new URL(link.url) } }
}
