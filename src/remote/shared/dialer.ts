// Connects to the writer of a shared directory. While there is none, it tries to make this process the writer. It also
// takes over from a writer that has no bucket, or weaker backup settings: see `#shouldReplaceWriter()`.

import { existsSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { Worker } from 'node:worker_threads'
import { BUCKET_FILE, readBucketRecord } from '../../bucket/record.js'
import { hasSaferSettings } from '../../bucket/recorded-settings.js'
import { settingsIn } from '../../bucket/store/options.js'
import { bucketRefusal } from '../../bucket/store/refusal.js'
import { needsNodeProcess } from '../../cluster/errors.js'
import { proxyJournal } from '../../cluster/journal-proxy.js'
import {
  type ErrorData,
  fromData,
  toData,
  writerUnresponsive,
} from '../../core/errors/error-data.js'
import { fromSystem } from '../../core/errors/errors.js'
import type { Info } from '../../core/info.js'
import { now, parseJson, pause } from '../../core/loop/platform.js'
import { startThread } from '../../threads/starting.js'
import type { OpenProgress } from '../../types/index.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../rpc/channel.js'
import type { Dialer } from '../rpc/dialer.js'
import { type EstablishedChannel, localHandshake, type Peer } from '../rpc/handshake.js'
import { encode, KIND } from '../rpc/messages.js'
import { addressOf, type DiscoveryFile, identityOf, readDiscoveryFile } from './discovery-file.js'
import type { WriterMessage, WriterThreadData, WritingOptions } from './writing-options.js'

export const TIMEOUT_MS = 30_000
const TRY_MS = 10
/** An unreadable `LINK` becomes an error after this many attempts in a row. */
const MAX_DENIALS = 100
/** How long a process does not compete for the lock, after it has resigned or if it skips the store's bucket. */
const HOLD_BACK_MS = 500

/** The thread with which this process competes for the lock, and which becomes the writer if it wins. */
interface Candidate {
  readonly worker: Worker
  readonly stopFlag: Int32Array
  /** Resolves when the thread has ended, with its error if it failed. */
  readonly ended: Promise<ErrorData | undefined>
}

export class LocalDialer implements Dialer {
  readonly isNetwork = false
  readonly timeoutMs: number
  readonly canTakeOver = true
  /** The `ERR_LOCKED` from the last attempt to take the lock, until a connection is made. */
  locked: ErrorData | undefined
  /** The `LINK` that was read last. */
  found: DiscoveryFile | undefined
  /** Whether this process's thread holds the lock. */
  hasLock = false
  /** Set while the store is a node whose journal this process lacks, so that it has to wait for another writer. */
  #lacksJournal = false
  /** Set while this process waits for another writer because it lacks the store's bucket. */
  #bucketRefusal: Error | undefined
  /** Receives the progress of this process's thread while it opens the store. */
  onProgress: ((progress: OpenProgress) => void) | undefined
  readonly #directory: string
  readonly #options: WritingOptions
  readonly #joinsAny: boolean
  #candidate: Candidate | undefined
  #failure: ErrorData | undefined
  #holdsBackUntil = 0
  #denials = 0
  #isDialing = false
  #hasJoined = false
  /** The directory's identity at the first connection, to detect that it was replaced. */
  #identity: string | undefined

  /** With `joinsAny`, the dialer also joins a writer that was not opened as shared. */
  constructor(directory: string, options: WritingOptions, timeoutMs: number, joinsAny: boolean) {
    this.#directory = directory
    this.#options = options
    this.timeoutMs = timeoutMs
    this.#joinsAny = joinsAny
  }

  silence(): ErrorData {
    const { found, locked } = this
    if (this.#lacksJournal && this.#isDialing) return toData(needsNodeProcess(this.#directory))
    if (this.#bucketRefusal && this.#isDialing) return toData(this.#bucketRefusal)
    const isShared = found?.isShared === true && (locked?.pid ?? found.pid) === found.pid
    const isUnshared = !isShared && !this.#joinsAny
    return (
      (isUnshared ? this.locked : undefined) ??
      writerUnresponsive(
        this.#directory,
        (this.locked?.pid as number | undefined) ?? this.found?.pid,
      )
    )
  }

  async dial(signal: AbortSignal): Promise<EstablishedChannel> {
    this.#failure = undefined
    this.#isDialing = true
    if (this.#hasJoined && existsSync(join(this.#directory, BUCKET_FILE))) {
      if (this.#options.skipsBucket) this.#holdsBackUntil = now() + HOLD_BACK_MS
      const record = await readBucketRecord(this.#directory).catch(() => undefined)
      this.#bucketRefusal = bucketRefusal(this.#directory, record, this.#options)
    } else this.#bucketRefusal = undefined
    for (;;) {
      const established = await this.#join(signal)
      if (established !== undefined && (await this.#shouldReplaceWriter(established.peer))) {
        // Ask the writer to resign only once this process's thread is polling the lock, to be ahead of the others.
        if (this.locked !== undefined) established.channel.send(encode(KIND.call, 1, ['resign']))
        established.channel.end()
      } else if (established !== undefined) {
        if (this.#candidate !== undefined) Atomics.store(this.#candidate.stopFlag, 0, 1)
        const { isNode } = parseJson(established.peer.status.info) as Info
        // A command does not wait for another writer. Its attempt to take the lock reports that the node has stopped.
        this.#lacksJournal = isNode && this.#options.node === undefined && !this.#joinsAny
        this.#isDialing = false
        this.#hasJoined = true
        this.locked = undefined
        return established
      }
      signal.throwIfAborted()
      if (this.#failure !== undefined) throw fromData(this.#failure)
      if (now() >= this.#holdsBackUntil && !this.#lacksJournal && !this.#bucketRefusal)
        this.#candidate ??= this.#tryForLock()
      await pause(TRY_MS)
    }
  }

  /**
   * Whether this process should take over from the current writer. It should if it has a bucket and the writer has
   * none, or if it is opening with safer backup settings than the writer's. Settings are never compared after a
   * failover, so processes cannot keep taking over from each other.
   */
  async #shouldReplaceWriter({ canResign, status }: Peer): Promise<boolean> {
    const { bucket, node, isProgram } = this.#options
    if (bucket === undefined || !canResign) return false
    if (this.hasLock || (parseJson(status.info) as Info).isNode !== (node !== undefined))
      return false
    const record = await readBucketRecord(this.#directory).catch(() => undefined)
    const isOwn = record?.url === bucket.location.label
    // A command may have taken its bucket from the environment, and that bucket may belong to another store.
    if (status.bucket === undefined)
      return isOwn || !(bucket.isCommand || bucketRefusal(this.#directory, record, this.#options))
    const isOpening = isProgram === true && !this.#hasJoined
    return isOpening && isOwn && hasSaferSettings(settingsIn(record), bucket)
  }

  async #join(signal: AbortSignal): Promise<EstablishedChannel | undefined> {
    const directory = this.#directory
    const found = await this.#readLink()
    this.found = found
    const identity = await identityOf(directory).catch(() => undefined)
    if (this.#identity !== undefined && identity !== this.#identity) {
      const message = `${directory}: the store's directory was renamed, removed or replaced while the store was open: put it back, or close the store and open it again.`
      throw fromData({ code: 'ERR_IO', message, path: directory, errno: 'ESTALE' })
    }
    if (found === undefined || identity === undefined || !(found.isShared || this.#joinsAny))
      return undefined
    if (found.isOpening) return undefined
    const endpoint = await addressOf(directory, found).catch(() => undefined)
    if (endpoint === undefined) return undefined
    try {
      const channel = new Channel(overSocket(connect(endpoint.address)), LOCAL_MAX_BYTES)
      const established = await localHandshake(
        channel,
        { secret: found.secret, directory: identity },
        this.#options.integrity?.keys,
        signal,
      )
      // Another program may have taken over the address of a writer that has ended.
      if (established?.peer.proof !== found.proof) return void channel.destroy()
      this.#identity = identity
      return established
    } finally {
      await endpoint.close()
    }
  }

  /** Reads `LINK`. Some permission errors are tolerated, because a new file is briefly unreadable for other users. */
  async #readLink(): Promise<DiscoveryFile | undefined> {
    try {
      const found = await readDiscoveryFile(this.#directory)
      this.#denials = 0
      return found
    } catch (error) {
      if (this.locked === undefined || ++this.#denials < MAX_DENIALS) return undefined
      this.#denials = 0
      throw fromSystem(this.#directory, error)
    }
  }

  #tryForLock(): Candidate {
    const stopFlag = new Int32Array(new SharedArrayBuffer(4))
    const { node: settings, ...given } = this.#options
    // Only the first opening may create a store, never a takeover.
    const options = { ...given, create: given.create && this.#identity === undefined }
    const node = settings && proxyJournal(settings)
    const threadData: WriterThreadData = { directory: this.#directory, options, stopFlag, node }
    const worker = startThread('writer', threadData, node ? [node.port] : [])
    let failure: ErrorData | undefined
    worker.on('message', (message: WriterMessage) => {
      if (message.is === 'locked') this.locked = message.error
      else if (message.is === 'progress') this.onProgress?.(message.progress)
      else if (message.is === 'opening') this.hasLock = true
      else if (message.is === 'resigned') this.#holdsBackUntil = now() + HOLD_BACK_MS
      else if (message.is === 'ended') failure = message.error
    })
    worker.on('error', (error) => {
      failure = toData(error)
    })
    const ended = new Promise<ErrorData | undefined>((resolve) => {
      worker.on('exit', () => {
        this.#candidate = undefined
        this.hasLock = false
        this.#failure = failure
        resolve(failure)
      })
    })
    worker.unref()
    return { worker, stopFlag, ended }
  }

  /** Releases the lock, if this process holds it. Rejects if its writer failed to close. */
  async close(): Promise<void> {
    if (this.#candidate === undefined) return
    const { worker, stopFlag, ended } = this.#candidate
    const { hasLock } = this
    Atomics.store(stopFlag, 0, 1)
    worker.ref()
    worker.postMessage('end')
    const failure = await ended
    if (failure !== undefined && hasLock) throw fromData(failure)
  }
}
