// What an open store consists of. Reads go through the `session` (read/), appends through the `queue` (append/), and all
// other changes through the `writer` (calls/). These work alike whether the engine runs in this thread, in another
// process or on a server.

import type { StoreAccess } from './access.js'
import type { NativeStore } from './addon/binding.js'
import type { AppendQueue } from './append/append-queue.js'
import type { CallOrder } from './calls/order.js'
import type { Writer } from './calls/writer.js'
import type { StoreInfo } from './info.js'
import type { Time } from './loop/time.js'
import type { Session } from './read/session.js'
import type { ShutdownSteps } from './shutdown-steps.js'
import type { StateLog } from './state/state-log.js'

export interface StoreContext {
  readonly access: StoreAccess
  readonly session: Session
  readonly queue: AppendQueue
  readonly writer: Writer
  /** Keeps the order of the program's writing calls. */
  readonly order: CallOrder
  /** Small durable values by name. */
  readonly state: StateLog
  readonly info: StoreInfo
  /** The directory; undefined for a store in memory or on a server. */
  readonly path: string | undefined
  /** The clock and timers of everything above the log. */
  readonly time: Time
  /** The steps that have to finish before the log closes. */
  readonly shutdown: ShutdownSteps
  /** What the other parts keep for this store. Only `perStore()` uses it. */
  readonly ofParts: Map<object, unknown>
}

/** The context of a store that is its own writer. Call handlers get it. */
export interface WriterContext extends StoreContext {
  /**
   * The engine. Unlike `session.addon`, it remains available to calls that were made before the store began to close.
   */
  readonly addon: NativeStore
  /** The absolute path of its directory, if it is on disk. */
  readonly directory: string | undefined
}

/** Returns a value that a part keeps for each open store. */
export interface PerStore<T, Context = StoreContext> {
  (context: Context): T
  set(context: Context, value: T): void
}

/** Declares a value that each open store has. It is created at its first use, or is undefined until it is set. */
export function perStore<T>(): PerStore<T | undefined>
export function perStore<T, Context extends StoreContext = StoreContext>(
  create: (context: Context) => T,
): PerStore<T, Context>
export function perStore<T>(create?: (context: StoreContext) => T): PerStore<T | undefined> {
  function get(context: StoreContext): T | undefined {
    const known = context.ofParts.get(get) as T | undefined
    if (known !== undefined || create === undefined) return known
    const value = create(context)
    context.ofParts.set(get, value)
    return value
  }
  get.set = (context: StoreContext, value: T | undefined) => void context.ofParts.set(get, value)
  return get
}
