// A bucket whose back end is the default export of a user's module. Such a back end reports no progress, so each call
// gets extra time according to its size. Its results are validated, because a wrong one could look like an empty
// bucket.
import { pathToFileURL } from 'node:url'
import { messageOf } from '../../core/errors/describe.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { isUint8 } from '../../core/validate/bytes.js'
import type { BucketBackend } from '../../types/index.js'
import type { Backend, BackendCall } from './backend.js'
import type { PageVisitor, ReadExtent } from './bucket.js'
import { ObjectTooLarge, Refusal } from './retries.js'

const METHODS = ['put', 'get', 'list', 'delete'] as const
/**
 * The size assumed for a whole object or a listing. Leases get no extra time: they are small, and `close()` waits for
 * them.
 */
const assumedBytes = (key: string): number => (key.startsWith('leases/') ? 0 : 16 * 1024 * 1024)
/** Loading gets several timeouts' worth of time, because it may include a large SDK and its first connection. */
const LOADING_SILENCES = 3

interface Exports {
  readonly default?: Exports & Partial<BucketBackend>
  readonly __esModule?: unknown
}

export async function loadModule(path: string, silenceMs: number): Promise<Backend> {
  const loadingMs = Math.max(LOADING_SILENCES * silenceMs, TIMEOUTS.moduleLoading)
  const loading: Promise<Exports> = import(pathToFileURL(path).href)
  const exports = await within(loadingMs, loading, undefined).catch((error: unknown) => {
    const advice = /\.[cm]?ts$/.test(path) ? '. Compile it to JavaScript first' : ''
    throw new Refusal(`its module cannot be loaded: ${safeMessageOf(error)}${advice}`)
  })
  if (exports === undefined)
    throw new Error(`its module did not load in ${loadingMs / 1000} seconds`)
  // A module that was compiled to CommonJS has all its exports inside the default one.
  const backend = exports.default?.__esModule === true ? exports.default.default : exports.default
  const missing = METHODS.find((name) => typeof backend?.[name] !== 'function')
  if (missing === undefined) return new ModuleBackend(backend as BucketBackend)
  const problem = backend === undefined ? 'no default export' : `no method ${missing}()`
  throw new Refusal(`its module has ${problem}: write 'export default { ${METHODS.join(', ')} }'`)
}

/** Strips credentials and queries from URLs in an error message, since storage clients often quote them. */
const safeMessageOf = (error: unknown): string =>
  messageOf(error)
    .replace(/(:\/\/)[^\s/]*@/g, '$1')
    .replace(/(:\/\/[^\s?]*)\?\S*/g, '$1')

class ModuleBackend implements Backend {
  readonly hedges = false
  readonly server = {}
  readonly #backend: BucketBackend

  constructor(backend: BucketBackend) {
    this.#backend = backend
  }

  async put(key: string, body: Uint8Array, call: BackendCall): Promise<void> {
    await invoke(call, body.length, () => this.#backend.put(key, body))
  }

  async get(key: string, extent: ReadExtent, call: BackendCall): Promise<Buffer | undefined> {
    const range = typeof extent === 'number' ? undefined : extent
    const size = range?.length ?? assumedBytes(key)
    const bytes = await invoke(call, size, () => this.#backend.get(key, range && { ...range }))
    if (bytes === undefined || bytes === null) return undefined
    if (!isUint8(bytes)) {
      throw new Refusal("the module's get() must resolve with a Uint8Array or undefined")
    }
    if (range !== undefined && bytes.length > range.length) {
      throw new Refusal("the module's get() must resolve with only the bytes of its range")
    }
    if (typeof extent === 'number' && bytes.length > extent) throw new ObjectTooLarge(extent)
    // Copy the bytes, because the module may keep or reuse its memory.
    return Buffer.from(bytes)
  }

  async list(prefix: string, call: BackendCall, visit: PageVisitor): Promise<void> {
    const backend = this.#backend
    const keysFrom = async (method: string, read: () => Promise<unknown>): Promise<string[]> => {
      const keys = await invoke(call, assumedBytes(prefix), read)
      const isMatch = (key: unknown): boolean => typeof key === 'string' && key.startsWith(prefix)
      if (Array.isArray(keys) && keys.every(isMatch)) return keys
      throw new Refusal(
        `the module's ${method}() must resolve with an array of whole keys that begin with the prefix`,
      )
    }
    const { listPage } = backend
    // Only increments can be so many that pages are worth the extra request at their end.
    if (typeof listPage !== 'function' || !prefix.startsWith('increments/'))
      return void (await visit(await keysFrom('list', () => backend.list(prefix))))
    for (let after = ''; ;) {
      const keys = await keysFrom('listPage', () => listPage.call(backend, prefix, after))
      const last = keys.at(-1)
      if (last === undefined) return
      if (Buffer.compare(Buffer.from(last), Buffer.from(after)) <= 0)
        throw new Refusal("the module's listPage() must resolve with the keys that follow 'after'")
      if (!(await visit(keys))) return
      after = last
    }
  }

  async delete(key: string, call: BackendCall): Promise<void> {
    await invoke(call, 0, () => this.#backend.delete(key))
  }
}

function invoke(
  call: BackendCall,
  bytes: number,
  method: () => Promise<unknown>,
): Promise<unknown> {
  return call.retry(async (attempt) => {
    attempt.allowFor(bytes)
    try {
      return await method()
    } catch (error) {
      const message = `its module threw: ${safeMessageOf(error)}`
      const isFinal = (error as { retryable?: unknown } | undefined)?.retryable === false
      throw isFinal ? new Refusal(message) : new Error(message)
    }
  })
}
