// The client's readings and queries. After a broken connection, a read resumes after its last event, and still ends at
// the head that it started with.

import { invalidArgument } from '../core/errors/coded-error.js'
import { noTags } from '../core/validate/no-tags.js'
import { boolean, optionalSignal, readFields, syncResult } from '../core/validate/options.js'
import type {
  AppendCondition,
  ClockInput,
  Filter,
  QueryOptions,
  Reading,
  RecordedEvent,
  Reducer,
} from '../types/index.js'
import { eventOf } from './decode.js'
import { copyOf, encodeMatch, type RawJson, timeOf } from './encode.js'
import type { HttpTransport, TransportRequest } from './transport.js'
import type { DecryptOption } from './types.js'
import { Unproxied } from './unproxied.js'
import { throwIfAborted } from './waiting.js'

export const READ_KEYS = [
  'from',
  'after',
  'asOf',
  'limit',
  'backwards',
  'signal',
  'decrypt',
] as const
const BATCH_EVENTS = 512

type Window = QueryOptions & DecryptOption

const isEnd = (line: string): boolean => line.startsWith('{"end":')

/** Yields the events of a response in batches, and passes the content of its last line to `onEnd`. */
export async function* batchesOf<End>(
  transport: HttpTransport,
  request: Omit<TransportRequest, 'isLast'>,
  onEnd?: (end: End) => void,
  decrypt?: boolean,
): AsyncGenerator<RecordedEvent[], undefined> {
  for await (const lines of transport.lines({ ...request, isLast: isEnd })) {
    if (isEnd(lines.at(-1) as string)) onEnd?.(JSON.parse(lines.at(-1) as string).end)
    const events = lines.filter((line) => !isEnd(line))
    for (let at = 0; at < events.length; at += BATCH_EVENTS) {
      throwIfAborted(request.signal)
      yield events.slice(at, at + BATCH_EVENTS).map((line) => eventOf(line, decrypt))
    }
  }
}

export function windowOf(options: unknown, keys: readonly string[]): Window {
  const window = readFields(options ?? {}, 'options', keys)
  optionalSignal(window.signal)
  boolean(window.decrypt ?? true, 'options.decrypt')
  return window
}

export class ClientReading extends Unproxied implements Reading<RecordedEvent> {
  readonly #transport: HttpTransport
  readonly #source: { readonly entity: string } | { readonly match: RawJson }
  readonly #window: Window

  constructor(
    transport: HttpTransport,
    source: { readonly entity: string } | { readonly match: RawJson },
    window: Window,
  ) {
    super()
    this.#transport = transport
    this.#source = source
    this.#window = window
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<RecordedEvent, undefined> {
    for await (const events of this.batches()) {
      for (const event of events) {
        throwIfAborted(this.#window.signal)
        yield event
      }
    }
  }

  batches(): AsyncIterable<RecordedEvent[], undefined> {
    return { [Symbol.asyncIterator]: () => this.read(this.#window.limit) }
  }

  async toArray(): Promise<RecordedEvent[]> {
    const all: RecordedEvent[] = []
    for await (const events of this.batches()) all.push(...events)
    return all
  }

  async reduce<S>(apply: Reducer<S, RecordedEvent>, initial: S): Promise<S> {
    let state = initial
    for await (const events of this.batches()) {
      for (const event of events) {
        const next = syncResult(apply(state, event), 'apply')
        if (next !== undefined) state = next
      }
    }
    return state
  }

  async first(): Promise<RecordedEvent | undefined> {
    let first: RecordedEvent | undefined
    for await ([first] of this.read(Math.min(this.#window.limit ?? 1, 1)));
    return first
  }

  async count(): Promise<number> {
    return (await this.ask<{ count: number }>('/queries/count')).count
  }

  protected async ask<Result>(path: string): Promise<Result> {
    const { signal } = this.#window
    return JSON.parse(await this.#transport.call({ path, signal, body: () => this.#body() }))
  }

  protected async *read(
    limit: number | undefined,
    onEnd?: (end: { head: number }) => void,
  ): AsyncGenerator<RecordedEvent[], undefined> {
    const body = { ...this.#body(), limit }
    const onResponse = (headers: Headers): void => {
      const head = headers.get('tetralog-head')
      if (head !== null) body.asOf = Number(head)
    }
    const request = { path: '/queries', signal: this.#window.signal, body: () => body, onResponse }
    for await (const events of batchesOf(this.#transport, request, onEnd, this.#window.decrypt)) {
      const { version, position } = events.at(-1) as RecordedEvent
      body.from = undefined
      body.after = 'entity' in this.#source ? version : position
      if (body.limit !== undefined) body.limit -= events.length
      yield events
    }
  }

  #body() {
    const { signal: _, decrypt: __, asOf, ...window } = this.#window
    return { ...this.#source, ...window, asOf: timeOf(asOf, 'options.asOf') }
  }
}

export class ClientQuery extends ClientReading {
  readonly filters: readonly Filter[]
  readonly #transport: HttpTransport
  readonly #window: Window

  constructor(transport: HttpTransport, filters: readonly Filter[], window: Window) {
    super(transport, { match: encodeMatch(filters, 'filter') }, window)
    this.filters = copyOf(filters)
    this.#transport = transport
    this.#window = window
  }

  /** Whether the query has any options. If so, it cannot be used in place of its filters. */
  get hasWindow(): boolean {
    const { backwards, orderBy, ...rest } = this.#window
    return backwards === true || orderBy === 'clock' || Object.keys(rest).length > 0
  }

  fact(...anyOf: unknown[]): ClientQuery {
    return this.#set('fact', anyOf)
  }

  entity(...anyOf: unknown[]): ClientQuery {
    return this.#set('entity', anyOf)
  }

  scope(...anyOf: unknown[]): ClientQuery {
    return this.#set('scope', anyOf)
  }

  since(clock: ClockInput): ClientQuery {
    return this.#set('from', clock, 'clock')
  }

  until(clock: ClockInput): ClientQuery {
    return this.#set('to', clock, 'clock')
  }

  taggedAny(...anyOf: string[]): ClientQuery {
    return this.#set('any', anyOf, 'tags')
  }

  tagged(...allOf: string[]): ClientQuery {
    if (allOf.length === 0) throw noTags('tags')
    return this.#withFilters((filter) => {
      const all = [...(filter.tags?.all ?? []), ...allOf]
      return { ...filter, tags: { ...filter.tags, all } }
    })
  }

  from(from: number): ClientQuery {
    return this.#withWindow({ from })
  }

  after(after: number | string): ClientQuery {
    return this.#withWindow({ after })
  }

  asOf(asOf: number | Date): ClientQuery {
    return this.#withWindow({ asOf })
  }

  limit(limit: number): ClientQuery {
    return this.#withWindow({ limit })
  }

  backwards(): ClientQuery {
    return this.#withWindow({ backwards: true })
  }

  orderBy(orderBy: 'position' | 'clock'): ClientQuery {
    return this.#withWindow({ orderBy })
  }

  signal(signal: AbortSignal): ClientQuery {
    return this.#withWindow({ signal: optionalSignal(signal) })
  }

  async boundary(): Promise<{ events: RecordedEvent[]; head: number; unless: AppendCondition }> {
    const { signal: _, orderBy: __, decrypt: ___, backwards, ...window } = this.#window
    const [key] = backwards ? ['backwards'] : Object.keys(window)
    if (key !== undefined) throw invalidArgument(key, 'cannot be used with boundary()')
    const events: RecordedEvent[] = []
    let head = -1
    for await (const batch of this.read(undefined, (end) => ({ head } = end))) events.push(...batch)
    return { events, head, unless: { match: this.filters, after: head } }
  }

  explain(): Promise<{ plan: string; recordsTouched: number }> {
    return this.ask('/queries/plan')
  }

  #withWindow(change: Window): ClientQuery {
    const [[key, value]] = Object.entries(change) as [[string, unknown]]
    if (value == null) throw invalidArgument(key, `must not be ${value}`)
    return new ClientQuery(this.#transport, this.filters, { ...this.#window, ...change })
  }

  #withFilters(change: (filter: Filter) => Filter): ClientQuery {
    return new ClientQuery(this.#transport, this.filters.map(change), this.#window)
  }

  /** Sets a field in every filter. With `within`, the field belongs to the filter's `clock` or `tags`. */
  #set(key: string, value: unknown, within?: 'clock' | 'tags'): ClientQuery {
    return this.#withFilters((filter) => {
      const before: object = within ? { ...filter[within] } : filter
      if (key in before)
        throw invalidArgument(within ?? key, 'is already set, and can be set only once')
      const after = { ...before, [key]: value }
      return within ? { ...filter, [within]: after } : after
    })
  }
}
