// The entry 'tetralog/emmett': adapts a `Store` to the event store interface of the Emmett framework, so that a service
// can keep its command handlers and processors. `streams.ts` appends and reads, and `processors.ts` runs processors as
// consumers.

import type { Store } from '../../index.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { boolean, optionalFunction, readFields } from '../core/validate/options.js'
import { runProcessor } from './processors.js'
import { EmmettStreams } from './streams.js'
import type { EmmettStore, EmmettStoreOptions, ProcessOptions } from './types.js'

export type * from './types.js'

/**
 * Creates an event store for Emmett 0.42 that keeps its events in a `Store`. You can pass it wherever Emmett expects an
 * event store. For Emmett 0.43, set `positions: 'string'`.
 *
 * A stream becomes an entity, an event's `type` becomes its fact, and its `data` becomes its payload. Bigints and dates
 * are stored as text. Inline projections are not supported.
 *
 * @param store The store, which may be embedded, shared, connected or a cluster node.
 * @param options The type of positions, the class of conflict errors, the events that states need, and hooks.
 * @throws {TetralogError} ERR_INVALID_ARGUMENT if an argument is invalid, or if the options have inline projections.
 *
 * @example
 * ```ts
 * import { emmettStore } from 'tetralog/emmett'
 *
 * const carts = emmettStore(store)
 * await carts.appendToStream('cart-1', [{ type: 'Opened', data: { owner: 'ada' } }])
 *
 * const { events, currentStreamVersion } = await carts.readStream('cart-1')
 * console.log(events[0]?.type, currentStreamVersion) // Opened 1n
 * ```
 */
export function emmettStore(store: Store, options?: EmmettStoreOptions): EmmettStore
/** Creates an event store for Emmett 0.43, whose global positions and checkpoints are strings. */
export function emmettStore(
  store: Store,
  options: EmmettStoreOptions<string> & { readonly positions: 'string' },
): EmmettStore<string>
export function emmettStore(
  store: Store,
  options: EmmettStoreOptions<bigint | string> = {},
): EmmettStore<bigint | string> {
  if (typeof store?.append !== 'function')
    throw invalidArgument('store', `must be an open Store, not ${describe(store)}`)
  checkOptions(options)
  const streams = new EmmettStreams(store, options)
  return {
    appendToStream: (stream, events, given) => streams.append(stream, events, given),
    async readStream(stream, given) {
      const events: never[] = []
      return {
        ...(await streams.read(stream, given, (event) => events.push(event as never))),
        events,
      }
    },
    async aggregateStream(stream, { initialState, evolve, read }) {
      let state = initialState()
      const found = await streams.aggregate(stream, read, (event) => {
        state = evolve(state, event as never)
      })
      return { ...found, state }
    },
    streamExists: (stream) => store.exists(stream),
    process: (processor, given?: ProcessOptions) =>
      runProcessor(store, processor, options.positions ?? 'bigint', given),
  }
}

function checkOptions(options: unknown): void {
  const {
    conflict,
    facts,
    hooks = {},
    partial = false,
    positions = 'bigint',
    projections = [],
  } = readFields(options, 'options', [
    'conflict',
    'facts',
    'hooks',
    'partial',
    'positions',
    'projections',
  ])
  if (positions !== 'bigint' && positions !== 'string')
    throw invalidArgument(
      'options.positions',
      `must be 'bigint' or 'string', not ${describe(positions)}`,
    )
  const isList =
    Array.isArray(facts) && facts.length > 0 && facts.every((fact) => typeof fact === 'string')
  if (facts !== undefined && !isList)
    throw invalidArgument('options.facts', `must be a list of event types, not ${describe(facts)}`)
  boolean(partial, 'options.partial')
  optionalFunction(conflict, 'options.conflict')
  optionalFunction(
    readFields(hooks, 'options.hooks', ['onAfterCommit']).onAfterCommit,
    'options.hooks.onAfterCommit',
  )
  if ((projections as unknown[]).length === 0) return
  throw invalidArgument(
    'options.projections',
    'is not supported, because inline projections need a transaction with their database: run a projector with process() and await its upTo(), or use store.project()',
  )
}
