// The client's `consumers`: pull consumers over HTTP.
import { optionalSignal, readFields } from '../base/validate/options.js'
import type { AnyEvents, ConsumerInfo, Consumers, EventType, Lease } from '../types/index.js'
import { eventOf, filtersFrom, memberAfter } from './decode.js'
import { encodeMatch, jsonOf, RawJson, randomUuid } from './encode.js'
import type { Request, Transport } from './transport.js'

/** The methods of `store.consumers` that a client has. */
export type PullConsumers<Events extends EventType> = Pick<
  Consumers<Events>,
  'create' | 'receive' | 'settle' | 'get'
>

const pathOf = (name: string, action = ''): string =>
  `/consumers/${encodeURIComponent(name)}${action}`

export function consumersOf(transport: Transport): PullConsumers<AnyEvents> {
  // Created on first use, because some runtimes provide no random numbers while a module is loading.
  let ownWorker: string | undefined
  const send = (path: string, given: unknown, more?: Partial<Request>) => {
    const body = new RawJson(jsonOf(given, 'options'))
    return transport.call({ path, body: () => body, ...more })
  }
  return {
    async create(name, match = {}, options = {}) {
      await send(
        pathOf(name),
        { ...options, match: encodeMatch(match, 'filter') },
        { method: 'PUT' },
      )
    },

    async receive(name, options = {}) {
      const { signal, ...given } = readFields(options, 'options', [
        'limit',
        'waitMs',
        'worker',
        'signal',
      ])
      ownWorker ??= randomUuid()
      const waiting = { signal: optionalSignal(signal), waitMs: Number(given.waitMs) || 0 }
      const text = await send(pathOf(name, '/receive'), { worker: ownWorker, ...given }, waiting)
      // Each event is cut from the response's text, so that its numbers keep all their digits.
      let end = 0
      return (JSON.parse(text) as Lease[]).map((lease) => {
        const [start, after] = memberAfter(text, '{"event":', end)
        end = after
        return { ...lease, event: eventOf(text.slice(start, end)) }
      })
    },

    settle: async (name: string, settlement: unknown) =>
      JSON.parse(await send(pathOf(name, '/settle'), settlement)),

    async get(name) {
      const text = await transport.call({ method: 'GET', path: pathOf(name) }).catch((error) => {
        if (error.argument !== 'name') throw error
      })
      if (text === undefined) return undefined
      const info = JSON.parse(text) as ConsumerInfo
      const { error, nextDueAt, filters } = info
      return {
        ...info,
        error,
        nextDueAt: nextDueAt && new Date(nextDueAt),
        filters: filtersFrom(filters),
      }
    },
  }
}
