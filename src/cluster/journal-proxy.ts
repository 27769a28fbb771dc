// Lets the writer thread of a shared store use the journal. The journal is an object that the application created, so
// its methods must run in the application's thread.
import { isUint8Array } from 'node:util/types'
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { messageOf } from '../core/errors/describe.js'
import { fromData } from '../core/errors/error-data.js'
import { Link } from '../threads/link.js'
import type { Journal, JournalCallOptions, JournalItem } from '../types/index.js'
import {
  callHome,
  type HomeCall,
  type HomeCalls,
  homeOf,
  homeOver,
  JOURNAL_HOME,
} from './interface/journal-home.js'
import type { NodeSettings } from './interface/node-settings.js'
import { tryWatch } from './timeout-journal.js'

type Method = 'put' | 'read' | 'last' | 'prune' | 'close'
type Request = readonly [id: number, Method, unknown[], Omit<JournalCallOptions, 'onProgress'>]

interface ApplicationSide {
  run(request: Request): unknown
  runAtHome(request: readonly [HomeCall, unknown[]]): unknown
  watch(watches: boolean): void
}

interface WriterSide {
  progress(id: number): void
  wake(nothing: undefined): void
}

/** A node's settings in a form that can be posted to a thread. `port` must be in the transfer list. */
export interface ProxiedSettings {
  readonly port: MessagePort
  readonly label: string | undefined
  readonly maxItemBytes: number | undefined
  readonly canWatch: boolean
  /** Set if the journal has a home. */
  readonly keepMs: number | undefined
  readonly isTemporary: boolean | undefined
  readonly timeoutMs: number
  readonly reads: NodeSettings['reads']
  readonly link:
    | (Omit<NonNullable<NodeSettings['link']>, 'url'> & { readonly url: string })
    | undefined
}

/** Copies bytes that are a view of a larger buffer, because posting the view would send the whole buffer. */
const unshared = (bytes: Uint8Array): Uint8Array =>
  bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)

function throwPostable(error: NodeJS.ErrnoException): never {
  const message = messageOf(error) || messageOf(error?.code ?? error)
  throw fromData({ code: 'ERR_JOURNAL', message })
}

/** The application's side of the proxy. It runs the calls that arrive on the returned port. */
export function proxyJournal({
  journal,
  timeoutMs,
  reads,
  link,
  isTemporary,
}: NodeSettings): ProxiedSettings {
  const home = homeOf(journal)
  const { port1: here, port2: port } = new MessageChannel()
  let unwatch: (() => void) | undefined
  const run = async ([id, method, given, options]: Request): Promise<unknown> => {
    const onProgress = (): void => writer.notify('progress', id)
    if (journal.acceptsOptions === true && method !== 'close')
      given.push({ ...options, onProgress })
    const value: unknown = await Reflect.apply(journal[method], journal, given)
    // These results are unused, and a driver may return something that cannot be posted to a thread.
    if (method === 'prune' || method === 'close') return undefined
    return Array.isArray(value)
      ? value.map(({ n, item }: JournalItem) => ({ n, item: isUint8Array(item) && unshared(item) }))
      : value
  }
  const writer: Link<WriterSide> = new Link<WriterSide>(here, {
    run: (request) => run(request).catch(throwPostable),
    runAtHome: ([call, args]) => callHome(home as HomeCalls, call, args).catch(throwPostable),
    watch(watches) {
      unwatch?.()
      unwatch = watches ? tryWatch(journal, () => writer.notify('wake', undefined)) : undefined
    },
  } satisfies ApplicationSide)
  here.on('close', () => unwatch?.()).unref()
  const canWatch = journal.watch !== undefined
  return {
    port,
    label: journal.label,
    maxItemBytes: journal.maxItemBytes,
    canWatch,
    keepMs: home?.keepMs,
    isTemporary,
    timeoutMs,
    reads,
    link: link && { ...link, url: link.url.href },
  }
}

/** The writer thread's side of the proxy. Returns settings whose journal sends its calls through the port. */
export function journalFromProxy({
  port,
  label,
  maxItemBytes,
  canWatch,
  keepMs,
  isTemporary,
  timeoutMs,
  reads,
  link,
}: ProxiedSettings): NodeSettings {
  const listeners = new Map<number, (() => void) | undefined>()
  let [lastId, onWake] = [0, (): void => {}]
  const application = new Link<ApplicationSide>(port, {
    progress: (id) => listeners.get(id)?.(),
    wake: () => onWake(),
  } satisfies WriterSide)
  const call = (method: Method, given: unknown[], options: JournalCallOptions = {}) => {
    const [id, { onProgress, ...limits }] = [++lastId, options]
    listeners.set(id, onProgress)
    const done = application.call('run', [id, method, given, limits])
    return done.finally(() => listeners.delete(id)) as Promise<never>
  }
  const watch = (wake: () => void): (() => void) => {
    onWake = wake
    application.notify('watch', true)
    return () => application.notify('watch', false)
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
    ...(keepMs !== undefined && {
      [JOURNAL_HOME]: homeOver(keepMs, async (...request) =>
        application.call('runAtHome', request),
      ),
    }),
  }
  return {
    journal,
    timeoutMs,
    reads,
    isTemporary,
    link: link && { ...link, url: new URL(link.url) },
  }
}
