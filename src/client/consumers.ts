// The client's `consumers`: pull consumers over HTTP.

import { parkedEvent, parkedOptions } from '../consumers/parked-arguments.js'
import { refuseReceived, settlementError } from '../consumers/pull/settlement.js'
import { invalidArgument } from '../core/errors/coded-error.js'
import { isRecord } from '../core/errors/describe.js'
import { optionalSignal, readFields } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import type {
  AnyEvents,
  ConsumerInfo,
  Consumers,
  EventType,
  Lease,
  Parked,
  ParkedOptions,
  Reading,
  Unparked,
} from '../types/index.js'
import { eventOf, filtersFrom, memberAfter } from './decode.js'
import { encodeMatch, jsonOf, RawJson, randomUuid } from './encode.js'
import type { HttpTransport, TransportRequest } from './transport.js'

/** The methods of `store.consumers` that a client has. */
export interface PullConsumers<Events extends EventType>
  extends Pick<
    Consumers<Events>,
    'create' | 'receive' | 'settle' | 'get' | 'pause' | 'resume' | 'acknowledgeMissed'
  > {
  /** Lists a consumer's dead letters, ordered by key. */
  parked(name: string, options?: ParkedOptions): Pick<Reading<Parked>, 'toArray'>
  /**
   * Delivers one dead letter from `parked()` again, followed by the events that it held back.
   *
   * @throws {TetralogError} `ERR_NOT_PARKED` if that event is no longer parked.
   */
  retry(name: string, event: Pick<Parked, 'key' | 'position'>): Promise<Unparked>
  /**
   * Gives up on one dead letter from `parked()`, and continues with the later events of its key.
   *
   * @throws {TetralogError} `ERR_NOT_PARKED` if that event is no longer parked.
   */
  skip(name: string, event: Pick<Parked, 'key' | 'position'>): Promise<Unparked>
}

function pathOf(name: string, action = ''): string {
  if (/^\.{0,2}$/.test(wellFormed(name, 'name')))
    throw invalidArgument('name', "must not be empty, '.' or '..' in a URL")
  return `/consumers/${encodeURIComponent(name)}${action}`
}

export function consumersOf(transport: HttpTransport): PullConsumers<AnyEvents> {
  // Created on first use, because some runtimes provide no random numbers while a module is loading.
  let ownWorker: string | undefined
  const send = (path: string, given: unknown, more?: Partial<TransportRequest>) => {
    const body = new RawJson(jsonOf(given, 'options'))
    return transport.call({ path, body: () => body, ...more })
  }
  // A key alone is not accepted, because a request that is sent again could then reach the key's next event.
  const unpark = (action: string) => async (name: string, event: unknown) => {
    const request = { isWrite: true, member: 'running' } as const
    const { running } = JSON.parse(await send(pathOf(name, action), parkedEvent(event), request))
    return { running }
  }
  const change = async (name: string, action: string, body = {}) =>
    void (await send(pathOf(name, action), body, { isWrite: true, member: 'name' }))
  return {
    retry: unpark('/retry'),
    skip: unpark('/skip'),
    pause: (name) => change(name, '/pause'),
    resume: (name) => change(name, '/resume'),
    acknowledgeMissed: (name, lossMark) => change(name, '/acknowledge-missed', { lossMark }),

    parked(name, options) {
      const query = Object.entries(parkedOptions(options)).map(
        ([option, value]) => `${option}=${encodeURIComponent(value)}`,
      )
      const path = pathOf(name, `/parked?${query.join('&')}`)
      return {
        async toArray() {
          const all = JSON.parse(await transport.call({ method: 'GET', path })) as Parked[]
          return all.map((one) => ({ ...one, parkedAt: new Date(one.parkedAt) }))
        },
      }
    },

    async create(name, match, options = {}) {
      await send(
        pathOf(name),
        { ...options, match: match === undefined ? undefined : encodeMatch(match, 'filter') },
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
        return { ...lease, event: eventOf(text.slice(start, end)) }
      })
    },

    async settle(name: string, settlement: unknown) {
      settlementError(Object(settlement).error ?? undefined)
      for (const [list, ids] of Object.entries(isRecord(settlement) ? settlement : {}))
        if (Array.isArray(ids))
          for (const [nth, id] of ids.entries()) refuseReceived(id, `settlement.${list}[${nth}]`)
      const request = { isWrite: true, member: 'ignored' } as const
      const body = new RawJson(jsonOf(settlement, 'settlement'))
      return JSON.parse(await send(pathOf(name, '/settle'), body, request))
    },

    async get(name) {
      const text = await transport.call({ method: 'GET', path: pathOf(name) }).catch((error) => {
        if (error.argument !== 'name') throw error
      })
      if (text === undefined) return undefined
      const info = JSON.parse(text) as ConsumerInfo
      const { error, nextDueAt, pausedAt, filters } = info
      return {
        ...info,
        error,
        nextDueAt: nextDueAt && new Date(nextDueAt),
        ...(pausedAt && { pausedAt: new Date(pausedAt) }),
        filters: filtersFrom(filters),
      }
    },
  }
}
