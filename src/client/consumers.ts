// The client's `consumers`: pull consumers over HTTP.
import { invalidArgument } from '../base/coded-error.js'
import { isRecord } from '../base/describe.js'
import { ReceivedEvents } from '../base/received-events.js'
import { optionalSignal, readFields } from '../base/validate/options.js'
import { refuseReceived, settlementError } from '../base/validate/settlement.js'
import { wellFormed } from '../base/validate/text.js'
import type { AnyEvents, ConsumerInfo, Consumers, EventType, Lease } from '../types/index.js'
import { eventOf, filtersFrom, memberAfter } from './decode.js'
import { encodeMatch, jsonOf, RawJson, randomUuid } from './encode.js'
import type { HttpTransport, TransportRequest } from './transport.js'

/** The methods of `store.consumers` that a client has. */
export type PullConsumers<Events extends EventType> = Pick<
  Consumers<Events>,
  'create' | 'receive' | 'settle' | 'get'
>

/** The lists of a settlement that hand an event on, so that its position may soon name another worker's lease. */
const HANDING_ON = ['retry', 'park', 'release']

function pathOf(name: string, action = ''): string {
  if (/^\.{0,2}$/.test(wellFormed(name, 'name')))
    throw invalidArgument(
      'name',
      "must not be empty, '.' or '..', because it becomes part of a URL",
    )
  return `/consumers/${encodeURIComponent(name)}${action}`
}

export function consumersOf(transport: HttpTransport): PullConsumers<AnyEvents> {
  // Created on first use, because some runtimes provide no random numbers while a module is loading.
  let ownWorker: string | undefined
  const received = new ReceivedEvents<{ lease: string; worker: unknown }>()
  const send = (path: string, given: unknown, more?: Partial<TransportRequest>) => {
    const body = new RawJson(jsonOf(given, 'options'))
    return transport.call({ path, body: () => body, ...more })
  }
  return {
    async create(name, match = {}, options = {}) {
      await send(
        pathOf(name),
        { ...options, match: encodeMatch(match, 'filter') },
        { method: 'PUT', isWrite: true, member: 'name' },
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
        received.add(name, lease.event.position, { lease: lease.lease, worker: given.worker })
        return { ...lease, event: eventOf(text.slice(start, end)) }
      })
    },

    async settle(name: string, given: unknown) {
      const settlement = isRecord(given) ? { ...given } : given
      settlementError(Object(settlement).error ?? undefined)
      // A lease id makes the request safe to repeat. It is translated back in the result.
      const positions = new Map<unknown, number>()
      let isOnce = false
      for (const [list, ids] of Object.entries(isRecord(settlement) ? settlement : {})) {
        if (!Array.isArray(ids)) continue
        Object(settlement)[list] = ids.map((id, nth) => {
          refuseReceived(id, `settlement.${list}[${nth}]`)
          if (typeof id !== 'number' || !HANDING_ON.includes(list)) return id
          const lease = received.get(name, id)?.lease
          if (lease === undefined) isOnce = true
          else positions.set(lease, id)
          return lease ?? id
        })
      }
      const request = { isWrite: true, isOnce, member: 'ignored' } as const
      const body = new RawJson(jsonOf(settlement, 'settlement'))
      const { ignored } = JSON.parse(await send(pathOf(name, '/settle'), body, request))
      return { ignored: ignored.map((id: unknown) => positions.get(id) ?? id) }
    },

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
