// Opens a bucket of any kind, and adds what all kinds share: key validation, retries, cancellation and error messages.
import { messageOf } from '../../core/errors/describe.js'
import { bucketError } from '../../core/errors/errors.js'
import { printable } from '../../core/errors/printable.js'
import { offAbort, onAbort, unlessAborted } from '../../core/loop/abort.js'
import type { BucketLocation } from '../location.js'
import type { Backend, BackendCall } from './backend.js'
import type { Bucket, PageVisitor, ReadExtent } from './bucket.js'
import { FolderBackend } from './folder.js'
import { loadModule } from './module.js'
import { ObjectTooLarge, Refusal, withRetries } from './retries.js'

/** The limit on the keys of a listing that is held in memory as a whole. */
const MAX_KEYS_BYTES = 1024 * 1024 * 1024

/** Opens a bucket without making a request. Its calls time out after `silenceMs` without progress. */
export async function openBucket(location: BucketLocation, silenceMs = 10_000): Promise<Bucket> {
  try {
    return new RetryingBucket(location.label, await backendOf(location, silenceMs), silenceMs)
  } catch (error) {
    throw errorOf(error, location.label, 'open')
  }
}

async function backendOf(location: BucketLocation, silenceMs: number): Promise<Backend> {
  switch (location.kind) {
    case 's3':
      return (await import('./s3.js')).openS3(location)
    case 'folder':
      return new FolderBackend(location.path)
    case 'module':
      return loadModule(location.path, silenceMs)
  }
}

/** `action` goes between "Could not" and "the bucket". The error has no cause, because that might contain a secret. */
function errorOf(error: unknown, label: string, action: string): Error {
  const problem = messageOf(error).replace(/\.$/, '')
  const message = printable(`Could not ${action} the bucket ${label}: ${problem}.`)
  if (error instanceof ObjectTooLarge && action.startsWith('read '))
    return bucketError('missing', message)
  return error instanceof Refusal
    ? bucketError('refused', message)
    : bucketError('unreachable', `${message} Check that it is available, and try again.`)
}

/** Keys also come from untrusted manifests, so they must not be able to escape the prefix. */
const isKey = (key: string): boolean =>
  key.isWellFormed() && !/(?:^|\/)\.{0,2}(?:\/|$)|[\p{Cc}\\]/u.test(key)

function checked(key: string): string {
  if (isKey(key)) return key
  throw new Refusal("a key must consist of names between single slashes, without '.' and '..'")
}

function sortedBytewise(keys: string[]): string[] {
  // Strings compare by UTF-16 units, whose order differs from that of UTF-8 only for surrogates.
  if (!keys.some((key) => /[\ud800-\udfff]/.test(key))) return keys.sort()
  return keys.sort((one, other) => Buffer.compare(Buffer.from(one), Buffer.from(other)))
}

class RetryingBucket implements Bucket {
  readonly label: string
  readonly server: Bucket['server']
  readonly #backend: Backend
  readonly #silenceMs: number
  readonly #closing = new AbortController()

  constructor(label: string, backend: Backend, silenceMs: number) {
    this.label = label
    this.server = backend.server
    this.#backend = backend
    this.#silenceMs = silenceMs
  }

  put(key: string, body: Uint8Array, signal?: AbortSignal): Promise<void> {
    return this.#run(`write '${key}' to`, signal, (call) =>
      this.#backend.put(checked(key), body, call),
    )
  }

  get(key: string, extent: ReadExtent, signal?: AbortSignal): Promise<Buffer | undefined> {
    return this.#run(`read '${key}' from`, signal, async (call) => {
      if (typeof extent === 'number') return this.#backend.get(checked(key), extent, call)
      const { offset, length } = extent
      if (![offset, length].every((number) => Number.isSafeInteger(number) && number >= 0)) {
        throw new Refusal('the offset and length of a range must be whole numbers, at least 0')
      }
      // HTTP cannot express an empty range.
      const bytes = await this.#backend.get(checked(key), { offset, length: length || 1 }, call)
      return bytes?.subarray(0, length)
    })
  }

  async list(prefix: string, signal?: AbortSignal, pageKeys?: number): Promise<string[]> {
    const all = new Set<string>()
    let bytes = 0
    const add = (keys: readonly string[]): boolean => {
      for (const key of keys) {
        all.add(key)
        bytes += key.length
      }
      if (bytes <= MAX_KEYS_BYTES) return true
      throw new Refusal(
        `the listing has not ended after ${all.size} keys: give the store a prefix of its own`,
      )
    }
    await this.#list(prefix, add, signal, pageKeys)
    return sortedBytewise([...all])
  }

  async scan(prefix: string, visit: PageVisitor, signal?: AbortSignal): Promise<void> {
    // The visitor's errors are passed on unchanged, because they are not failures of the listing.
    const errors: unknown[] = []
    const visitOrStop = async (keys: readonly string[]): Promise<boolean> => {
      try {
        return await visit(keys)
      } catch (error) {
        errors.push(error)
        return false
      }
    }
    await this.#list(prefix, visitOrStop, signal)
    if (errors.length > 0) throw errors[0]
  }

  #list(prefix: string, visit: PageVisitor, signal?: AbortSignal, pageKeys?: number) {
    return this.#run(prefix === '' ? 'list' : `list '${prefix}' in`, signal, async (call) => {
      // A prefix is valid if it can be extended to a valid key.
      checked(`${prefix}x`)
      // The filter drops the empty objects that S3 consoles create to represent folders.
      await this.#backend.list(prefix, call, (keys) => visit(keys.filter(isKey)), pageKeys)
    })
  }

  ageOf(key: string, signal?: AbortSignal): Promise<number | undefined> {
    return this.#run(`read the age of '${key}' from`, signal, async (call) =>
      this.#backend.ageOf?.(checked(key), call),
    )
  }

  delete(key: string, signal?: AbortSignal): Promise<void> {
    return this.#run(`delete '${key}' from`, signal, (call) =>
      this.#backend.delete(checked(key), call),
    )
  }

  close(): void {
    this.#closing.abort()
    this.#backend.close?.()
  }

  async #run<T>(
    action: string,
    callerSignal: AbortSignal | undefined,
    work: (call: BackendCall) => Promise<T>,
  ): Promise<T> {
    const controller = new AbortController()
    const { signal } = controller
    const abort = (): void => controller.abort()
    const sources = [callerSignal, this.#closing.signal]
    const settings = { signal, silenceMs: this.#silenceMs, hedges: this.#backend.hedges }
    try {
      for (const source of sources) {
        source?.throwIfAborted()
        onAbort(source, abort)
      }
      const call: BackendCall = { signal, retry: (operation) => withRetries(operation, settings) }
      return await unlessAborted(work(call), signal)
    } catch (error) {
      callerSignal?.throwIfAborted()
      if (!this.#closing.signal.aborted) throw errorOf(error, this.label, action)
      throw bucketError('unreachable', `The client of the bucket ${this.label} is closed.`)
    } finally {
      for (const source of sources) offAbort(source, abort)
    }
  }
}
