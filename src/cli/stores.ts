// Opens the store that a command names, runs the command's work, and closes the store. Errors are rewritten in terms of the
// command line. A mistyped path never creates a store.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { commandSettings } from '../bucket/store/options.js'
import { bucketReason, TetralogError } from '../core/errors/errors.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { directoryOf } from '../files/directory.js'
import { restoreIfVacant, restorePoints } from '../open/bucket/restore.js'
import { openWithoutDirectory } from '../open/open.js'
import { storeOptions } from '../open/options.js'
import { openForCommand } from '../open/path.js'
import { isUnfinishedClone, isVacant } from '../open/staging.js'
import { isServerUrl } from '../remote/rpc/address.js'
import { readDiscoveryFile } from '../remote/shared/discovery-file.js'
import { refuseUnvalidated } from '../schemas/opening.js'
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import { contextOf, Store, storeOf } from '../store.js'
import type { BucketOptions, StoreOptions } from '../types/index.js'
import { BUCKET, bucketOf, NO_BUCKET, withBucketFlags } from './buckets.js'
import { type Invocation, UsageError } from './command.js'
import { DATABASE, journalAt, withJournalAdvice } from './journals.js'
import { integrityOf, KEYS, readKeys, refuseKeyOptions, type SIGNER } from './keys.js'
import { createStore } from './new-store.js'
import { SCHEMAS, schemasFlagOf, schemasIn, withSchemasFlag } from './schemas.js'
import { connect, explainServerError, refuseServerOptions, SERVER } from './servers.js'

/** Options of all commands that take a directory or a URL for DIR. */
export const STORE = { ...KEYS, ...BUCKET, ...SERVER, ...DATABASE } as const

/** Options of the commands that change the store. */
export const WRITTEN_STORE = { ...KEYS, ...BUCKET, ...NO_BUCKET, ...SERVER, ...DATABASE } as const

/** Options of the commands that append. */
export const APPENDED_STORE = { ...SCHEMAS, ...WRITTEN_STORE } as const

type StoreCall = Invocation<typeof WRITTEN_STORE & typeof SIGNER>
type Work<T> = (store: Store) => Promise<T>

export const MAX_PAYLOAD_BYTES = 48 * 1024 * 1024

/** Runs `work` on the store that the first argument names. A directory is opened read-only, so a writer can keep running. */
export const withReader = <T>(call: StoreCall, work: Work<T>): Promise<T> =>
  withStore(call, (directory) => openReader(call, directory, false), work)

/** Like `withReader()`, but also loads the signer. */
export const withSigner = <T>(call: StoreCall, work: Work<T>): Promise<T> =>
  withStore(call, (directory) => openReader(call, directory, true), work)

async function openReader(call: StoreCall, directory: string, signs: boolean): Promise<Store> {
  const { signal, terminal, values } = call
  const integrity = integrityOf(values, signs)
  if (call.database !== undefined) return openDatabase(call, call.database, { integrity })
  const [bucket, onProgress] = [bucketOf(values), terminal.progress]
  return Store.open(directory, { readOnly: true, integrity, bucket, signal, onProgress })
}

/** The command becomes a node for as long as it runs. */
async function openDatabase(
  { signal, terminal, values }: StoreCall,
  url: string,
  {
    schemas,
    ...given
  }: Pick<StoreOptions, 'integrity' | 'create'> & { readonly schemas?: PayloadSchemas | undefined },
): Promise<Store> {
  const journal = await journalAt(url, values)
  const own = { create: false, maxPayloadBytes: MAX_PAYLOAD_BYTES, signal, journal }
  const options = storeOptions({ ...own, ...given, onProgress: terminal.progress })
  const node = options.node && { ...options.node, isCommand: true }
  return storeOf(await openWithoutDirectory({ ...options, schemas, node }, () => undefined))
}

/** Like `withReader()`, for a command that inspects one copy. It works even if that is a node without its journal. */
export function withOwnCopy<T>(call: Parameters<typeof withReader>[0], work: Work<T>): Promise<T> {
  return withReader(call, (store) => {
    contextOf(store, 'verify').session.readsOwnCopy = true
    return work(store)
  })
}

/**
 * Runs `work` on a writable store. If another process is the writer, changes go through it. The store must exist, unless
 * `create` is set.
 */
export function withWriter<T>(
  call: StoreCall,
  create: boolean,
  work: Work<T>,
  schemas?: PayloadSchemas,
): Promise<T> {
  const { signal, terminal } = call
  const onProgress = terminal.progress
  const defaults = storeOptions({ create, maxPayloadBytes: MAX_PAYLOAD_BYTES, signal, onProgress })
  let removeIfUnused: (() => Promise<void>) | undefined
  const open = async (directory: string): Promise<Store> => {
    if (call.database !== undefined)
      return openDatabase(call, call.database, {
        create,
        schemas,
        integrity: integrityOf(call.values, false),
      })
    const path = directoryOf(directory)
    const bucket = bucketOf(call.values)
    const settings = bucket && (await commandSettings(bucket, path))
    const options = {
      ...defaults,
      schemas,
      integrity: await readKeys(call.values, path),
      bucket: settings,
      skipsBucket: call.values['no-bucket'],
    }
    if (create && bucket !== undefined && call.values.bucket === undefined)
      await refuseImplicitRestore(path, bucket, signal)
    // Without --create the path may be mistyped.
    if (create) await restoreIfVacant(path, options)
    const created = create && !isStore(path) ? await createStore(path, options) : undefined
    removeIfUnused = created?.removeIfUnused
    return created?.store ?? storeOf(await openForCommand(path, options))
  }
  return withStore(call, open, (store) =>
    work(store).catch(async (error: unknown) => {
      await removeIfUnused?.()
      throw error
    }),
  )
}

/** Like `withWriter()`, for a command that appends, and so needs the store's schemas. */
export async function withAppender<T>(
  call: Invocation<typeof APPENDED_STORE & typeof SIGNER>,
  create: boolean,
  work: Work<T>,
): Promise<T> {
  const flag = schemasFlagOf(call.values)
  if (flag !== undefined && isServerUrl(call.args[0] as string))
    throw new UsageError(
      `--${flag ? '' : 'no-'}schemas is for a directory: a server has its own, so leave it out`,
    )
  const admitted: Work<T> = async (store) => {
    if (flag === undefined)
      await refuseUnvalidated(contextOf(store, 'append')).catch((error: unknown) => {
        throw new Error(withSchemasFlag(error), { cause: error })
      })
    return work(store)
  }
  return withWriter(call, create, admitted, flag ? await schemasIn(flag) : undefined)
}

/** Prevents a `TETRALOG_BUCKET` that was set for the service from restoring the service's store into a scratch directory. */
async function refuseImplicitRestore(
  path: string,
  bucket: BucketOptions,
  signal: AbortSignal,
): Promise<void> {
  if (!(await isVacant(path))) return
  const points = await restorePoints(bucket, signal).catch((error: unknown) =>
    bucketReason(error) === 'missing' ? undefined : Promise.reject(error),
  )
  if (points === undefined) return
  throw new UsageError(
    `TETRALOG_BUCKET has the backup of a store: unset it to make a new store in ${path}, or pass it as --bucket to restore that store and change it`,
  )
}

export function isStore(directory: string): boolean {
  return ['MANIFEST', 'UNFINISHED'].some((name) => existsSync(join(directory, name)))
}

/** Whether opening failed because the directory is that of a node. */
export function isJournalMissing(error: unknown): boolean {
  return (
    error instanceof TetralogError && error.code === 'ERR_JOURNAL' && error.reason === 'missing'
  )
}

async function withStore<T>(
  call: StoreCall,
  open: (directory: string) => Promise<Store>,
  work: Work<T>,
): Promise<T> {
  const location = call.args[0] as string
  const isServer = isServerUrl(location)
  for (const flag of ['bucket', 'no-bucket'] as const)
    if (isServer && call.values[flag] !== undefined)
      throw new UsageError(`--${flag} is for a directory: a server has its own, so leave it out`)
  if (call.database !== undefined && call.values.bucket !== undefined)
    throw new UsageError(
      '--bucket is for a directory: the database holds the whole store, so leave it out',
    )
  if (isServer) refuseKeyOptions(call.values)
  else refuseServerOptions(call)
  const store = isServer
    ? await connect(call)
    : await open(location).catch(async (error: unknown) => {
        if (error instanceof UsageError) throw error
        if (call.database !== undefined) throw withJournalAdvice(error)
        throw new Error(await explainOpenError(location, error), { cause: error })
      })
  call.terminal.clearProgress()
  // Not every call takes a signal. Closing the store also ends the wait for a writer that does not answer.
  const close = (): Promise<void> => store.close().catch(() => {})
  const signal = contextOf(store, 'close').access.mode !== 'embedded' ? call.signal : undefined
  onAbort(signal, close)
  try {
    const result = await work(store)
    await store.close()
    return result
  } catch (error) {
    // An error from closing would only be a consequence of this one, so it is ignored.
    await close()
    if (!(error instanceof TetralogError)) throw error
    const here = isJournalMissing(error) ? stoppedNode(location) : error.message
    const problem = isServer ? explainServerError(call, error) : here
    const isDisconnected = ['ERR_LOCKED', 'ERR_UNREACHABLE'].includes(error.code)
    const warning = isDisconnected && error.written === 'unknown' ? ` ${MAY_BE_STORED}` : ''
    throw new Error(problem + warning, { cause: error })
  } finally {
    offAbort(signal, close)
  }
}

const stoppedNode = (directory: string): string =>
  `${directory} is a node of a cluster that does not run, and changes go through the journal: start it ('tetralog serve' with --journal) and run this again, or pass the URL of a running node. 'tetralog journal leave' makes it an ordinary store permanently`

export const unfinishedClone = (directory: string): string =>
  `${directory} has a clone that is not finished: wait for it, or run 'tetralog clone' again, or 'tetralog restore' if that created it. If it has a bucket, start its service`

const MAY_BE_STORED = 'The change may have been stored anyway: check before you retry.'

/** Returns the message for a store that could not be opened, with advice that fits the command line. */
async function explainOpenError(directory: string, error: unknown): Promise<string> {
  if (isJournalMissing(error)) return stoppedNode(directory)
  if (isUnfinishedClone(directory)) return unfinishedClone(directory)
  if (error instanceof TetralogError) {
    const mayBeMissing = error.code === 'ERR_IO' || error.code === 'ERR_FORMAT'
    if (mayBeMissing && !isStore(directory)) {
      const looksRemote = /^[\w.-]+:\d+\/?$/.test(directory)
      const hint = looksRemote ? '; the URL of a server begins with http:// or https://' : ''
      return `there is no store in ${directory}${hint}`
    }
    if (error.code === 'ERR_LOCKED') {
      const holder = error.pid === undefined ? 'another process' : `process ${error.pid}`
      const found = await readDiscoveryFile(directory).catch(() => undefined)
      const reason =
        found === undefined
          ? 'takes no commands: it repairs the store, or is still starting. Try again later, or stop it first'
          : 'does not answer: it is stopped, busy, or in another container. Try again later, or run the command in its container'
      return `${directory} is open for writing in ${holder}, which ${reason}`
    }
  }
  return withBucketFlags(error)
}
