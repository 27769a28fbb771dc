// Opens stores for commands. A mistyped path creates no store.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { bucketReason, TetralogError } from '../base/errors.js'
import { offAbort, onAbort } from '../base/loop/abort.js'
import { directoryOf } from '../base/validate/directory.js'
import { readBucketRecord } from '../log/bucket-record.js'
import { bucketSettings } from '../open/bucket/options.js'
import { restoreIfVacant, restorePoints } from '../open/bucket/restore.js'
import { storeOptions } from '../open/options.js'
import { openForCommand } from '../open/path.js'
import { readDiscoveryFile } from '../open/shared/discovery-file.js'
import { isUnfinishedClone, isVacant } from '../open/staging.js'
import { isServerUrl } from '../rpc/address.js'
import { contextOf, Store, storeOf } from '../store.js'
import type { BucketOptions } from '../types/index.js'
import { BUCKET, bucketOf, inBucketFlags } from './buckets.js'
import { type Call, UsageError } from './command.js'
import { integrityOf, KEYS, readKeys, refuseKeyOptions, type SIGNER } from './keys.js'
import { makeStore } from './new-store.js'
import { connect, problemOfServer, refuseServerOptions, SERVER } from './servers.js'

/** Options of all commands that take a directory or a URL for DIR. */
export const STORE = { ...KEYS, ...BUCKET, ...SERVER } as const

type StoreCall = Call<typeof STORE & typeof SIGNER>
type Work<T> = (store: Store) => Promise<T>

export const MAX_PAYLOAD_BYTES = 48 * 1024 * 1024

/** Opens the store that the first word names beside its writer, if it has one. */
export const withReader = <T>(call: StoreCall, work: Work<T>): Promise<T> =>
  withStore(call, (directory) => openReader(call, directory, false), work)

/** The same for a command that signs. */
export const withSigner = <T>(call: StoreCall, work: Work<T>): Promise<T> =>
  withStore(call, (directory) => openReader(call, directory, true), work)

async function openReader(call: StoreCall, directory: string, signs: boolean): Promise<Store> {
  const { signal, terminal, values } = call
  const integrity = integrityOf(values, signs)
  const [bucket, onProgress] = [bucketOf(values), terminal.progress]
  return Store.open(directory, { readOnly: true, integrity, bucket, signal, onProgress })
}

/** Opens a store for changing it, through its writer if it has one. It must be there, unless `create` is set. */
export function withWriter<T>(call: StoreCall, create: boolean, work: Work<T>): Promise<T> {
  const { signal, terminal } = call
  const onProgress = terminal.progress
  const given = storeOptions({ create, maxPayloadBytes: MAX_PAYLOAD_BYTES, signal, onProgress })
  let removeIfUnused: (() => Promise<void>) | undefined
  const open = async (directory: string): Promise<Store> => {
    const path = directoryOf(directory)
    const bucket = bucketOf(call.values)
    const options = {
      ...given,
      integrity: await readKeys(call.values, path),
      // A command does not know how much history the service keeps, so it ends none by age.
      bucket: bucket && {
        ...bucketSettings(bucket, 'options.bucket'),
        historyMs: Number.POSITIVE_INFINITY,
        localBytes: (await readBucketRecord(path))?.localBytes,
      },
    }
    if (create && bucket !== undefined && call.values.bucket === undefined)
      await refuseImplicitRestore(path, bucket, signal)
    // Without --create the path may be mistyped.
    if (create) await restoreIfVacant(path, options)
    const made = create && !isStore(path) ? await makeStore(path, options) : undefined
    removeIfUnused = made?.removeIfUnused
    return made?.store ?? storeOf(await openForCommand(path, options))
  }
  return withStore(call, open, (store) =>
    work(store).catch(async (error: unknown) => {
      await removeIfUnused?.()
      throw error
    }),
  )
}

/** A variable that was set for the service must not turn a scratch directory into its store. */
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
export function isWithoutJournal(error: unknown): boolean {
  return (
    error instanceof TetralogError && error.code === 'ERR_JOURNAL' && error.reason === 'missing'
  )
}

async function withStore<T>(
  call: StoreCall,
  open: (directory: string) => Promise<Store>,
  work: Work<T>,
): Promise<T> {
  const location = call.words[0] as string
  const isServer = isServerUrl(location)
  if (isServer && call.values.bucket !== undefined)
    throw new UsageError('--bucket is for a directory: a server has its own, so leave it out')
  if (isServer) refuseKeyOptions(call.values)
  else refuseServerOptions(call)
  const store = isServer
    ? await connect(call)
    : await open(location).catch(async (error: unknown) => {
        if (error instanceof UsageError) throw error
        throw new Error(await problemOf(location, error), { cause: error })
      })
  call.terminal.clearProgress()
  // Not every call takes a signal, and closing ends the wait for a writer that does not answer.
  const close = (): Promise<void> => store.close().catch(() => {})
  const signal = contextOf(store, 'close').writer.isOverRpc ? call.signal : undefined
  onAbort(signal, close)
  try {
    const result = await work(store)
    await store.close()
    return result
  } catch (error) {
    // An error of closing only follows from this one.
    await close()
    if (!(error instanceof TetralogError)) throw error
    const here = isWithoutJournal(error) ? stoppedNode(location) : error.message
    const problem = isServer ? problemOfServer(call, error) : here
    const isLost = ['ERR_LOCKED', 'ERR_UNREACHABLE'].includes(error.code)
    const doubt = isLost && error.written === 'unknown' ? ` ${DOUBT}` : ''
    throw new Error(problem + doubt, { cause: error })
  } finally {
    offAbort(signal, close)
  }
}

const stoppedNode = (directory: string): string =>
  `${directory} is a node of a cluster that does not run, and changes go through the journal: start it ('tetralog serve' with --journal) and run this again, or give the URL of a node that runs. 'tetralog journal leave' makes it an ordinary store for good`

export const unfinishedClone = (directory: string): string =>
  `${directory} has a clone that is not finished: wait for it, or run 'tetralog clone' again, or 'tetralog restore' if that made it`

const DOUBT = 'The change may have been stored anyway: check before you retry.'

/** Says why a store cannot be opened, in the words of this command. */
async function problemOf(directory: string, error: unknown): Promise<string> {
  if (isWithoutJournal(error)) return stoppedNode(directory)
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
          ? 'takes no commands: it has an older release of Tetralog, repairs the store, or is still busy with its start. Try again later, or end it first'
          : 'does not answer: it is stopped, busy, or in another container. Try again later, or where it runs'
      return `${directory} is open for writing in ${holder}, which ${reason}`
    }
  }
  return error instanceof Error ? inBucketFlags(error.message) : String(error)
}
