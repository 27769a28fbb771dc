// Finds the writer of a shared directory, or lets this process become it.
import { connect } from 'node:net'
import type { Worker } from 'node:worker_threads'
import { type ErrorData, fromData, toData, writerSilent } from '../../base/error-data.js'
import { fromSystem } from '../../base/errors.js'
import { now, pause } from '../../base/platform.js'
import { proxyJournal } from '../../cluster/journal-proxy.js'
import type { NodeSettings } from '../../log/node-settings.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../../rpc/channel.js'
import type { Dialer } from '../../rpc/dialer.js'
import { type Established, localHandshake } from '../../rpc/handshake.js'
import type { OpenProgress } from '../../types/index.js'
import type { DirectoryOptions } from '../bucket/cold.js'
import { startThread } from '../threads.js'
import { addressOf, type DiscoveryFile, identityOf, readDiscoveryFile } from './discovery-file.js'
import type { Candidacy, WriterNews } from './writer-thread.js'

export const TIMEOUT_MS = 30_000
const TRY_MS = 10
/** Tries in a row after which a `LINK` that this process may not read counts. */
const MAX_DENIALS = 100
/** A process that was asked for the lock leaves it to the others this long. */
const HOLD_BACK_MS = 500

/** The options with which a process writes the directory, if it gets the lock. */
export interface WritingOptions extends DirectoryOptions {
  readonly node?: NodeSettings | undefined
}

/** The thread by which this process tries for the lock, and writes if it gets it. */
interface Candidate {
  readonly worker: Worker
  readonly isNeedless: Int32Array
  /** Resolves when it has ended, with its error if it has one. */
  readonly ended: Promise<ErrorData | undefined>
}

export class LocalDialer implements Dialer {
  readonly isNetwork = false
  readonly timeoutMs: number
  readonly canTakeOver = true
  /** What the lock has said last, while this process has not got it. */
  locked: ErrorData | undefined
  /** The `LINK` that was read last. */
  found: DiscoveryFile | undefined
  /** Whether the thread of this process has the lock. */
  hasLock = false
  /** Receives the progress of this process's thread in opening the store. */
  onProgress: ((progress: OpenProgress) => void) | undefined
  readonly #directory: string
  readonly #options: WritingOptions
  readonly #joinsAny: boolean
  #candidate: Candidate | undefined
  #failure: ErrorData | undefined
  #holdsBackUntil = 0
  #denials = 0
  /** That of the directory at the first connection. */
  #identity: string | undefined

  /** With `joinsAny` it also joins a writer that has not opened the store as shared. */
  constructor(directory: string, options: WritingOptions, timeoutMs: number, joinsAny: boolean) {
    this.#directory = directory
    this.#options = options
    this.timeoutMs = timeoutMs
    this.#joinsAny = joinsAny
  }

  silence(): ErrorData {
    const { found, locked } = this
    const isShared = found?.isShared === true && (locked?.pid ?? found.pid) === found.pid
    const isPlain = !isShared && !this.#joinsAny
    return (
      (isPlain ? this.locked : undefined) ??
      writerSilent(this.#directory, (this.locked?.pid as number | undefined) ?? this.found?.pid)
    )
  }

  async dial(signal: AbortSignal): Promise<Established> {
    this.#failure = undefined
    for (;;) {
      const established = await this.#join(signal)
      if (established !== undefined) {
        if (this.#candidate !== undefined) Atomics.store(this.#candidate.isNeedless, 0, 1)
        this.locked = undefined
        return established
      }
      signal.throwIfAborted()
      if (this.#failure !== undefined) throw fromData(this.#failure)
      if (now() >= this.#holdsBackUntil) this.#candidate ??= this.#tryForLock()
      await pause(TRY_MS)
    }
  }

  async #join(signal: AbortSignal): Promise<Established | undefined> {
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
    const reached = await addressOf(directory, found).catch(() => undefined)
    if (reached === undefined) return undefined
    try {
      const channel = new Channel(overSocket(connect(reached.address)), LOCAL_MAX_BYTES)
      const established = await localHandshake(
        channel,
        { secret: found.secret, directory: identity },
        this.#options.integrity?.keys,
        signal,
      )
      // Somebody else may have taken the address of a writer that is gone.
      if (established?.peer.proof !== found.proof) return void channel.destroy()
      this.#identity = identity
      return established
    } finally {
      await reached.close()
    }
  }

  /** A new `LINK` is closed to other users for a moment. */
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
    const isNeedless = new Int32Array(new SharedArrayBuffer(4))
    const { node: settings, ...given } = this.#options
    // Only the first opening may make a store.
    const options = { ...given, create: given.create && this.#identity === undefined }
    const node = settings && proxyJournal(settings)
    const candidacy: Candidacy = { directory: this.#directory, options, isNeedless, node }
    const worker = startThread('writer', candidacy, node ? [node.port] : [])
    let failure: ErrorData | undefined
    worker.on('message', (news: WriterNews) => {
      if (news.is === 'locked') this.locked = news.error
      else if (news.is === 'progress') this.onProgress?.(news.progress)
      else if (news.is === 'opening') this.hasLock = true
      else if (news.is === 'resigned') this.#holdsBackUntil = now() + HOLD_BACK_MS
      else if (news.is === 'ended') failure = news.error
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
    return { worker, isNeedless, ended }
  }

  /** Gives up the lock, if this process has it. Rejects if its writer has failed to close. */
  async close(): Promise<void> {
    if (this.#candidate === undefined) return
    const { worker, isNeedless, ended } = this.#candidate
    const { hasLock } = this
    Atomics.store(isNeedless, 0, 1)
    worker.ref()
    worker.postMessage('end')
    const failure = await ended
    if (failure !== undefined && hasLock) throw fromData(failure)
  }
}
