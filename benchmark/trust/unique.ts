// What it costs to keep an encrypted value unique through the blind index, beside a clear tag that is unique.
import { join } from 'node:path'
import { generateKey, type NewEvent, type Personal, Store } from 'tetralog'
import { appendAhead, batchSize } from '../contenders/subjects.js'
import { Server } from '../link/processes.js'
import { type Contender, type Kind, rate, type Settings } from '../measurement.js'
import { callers } from '../measurements/append-callers.js'
import type { Measure } from '../program.js'
import { entityCount } from '../workload.js'

/** The events of a store, and the appends of a round, in times the suite's number of events. New subjects are slower, and get fewer. */
const times = { store: 5, oneCaller: 0.0025, manyCallers: 0.025, newSubjects: 0.2 }
const fact = 'registered'

interface Way {
  readonly name: string
  readonly kind: Kind
  readonly declared: { readonly personal?: Personal }
  eventOf(entity: string, email: string): NewEvent
  appendIfFree(store: Store, event: NewEvent, email: string): Promise<unknown>
}

const payloadOf = (email: string) => ({ email, name: 'A customer', street: '12 Harbour Lane' })

const ways: readonly Way[] = [
  {
    name: 'unique tag',
    kind: 'control',
    declared: {},
    eventOf: (entity, email) => ({
      ...{ entity, fact, payload: payloadOf(email) },
      ...{ tags: [email], encrypt: { subject: entity } },
    }),
    appendIfFree: (store, event, email) =>
      store.append(event, { unless: { match: { tags: { all: [email] } } } }),
  },
  {
    name: 'searchable field',
    kind: 'tetralog',
    declared: { personal: { [fact]: { subject: 'entity', searchable: ['email'] } } },
    eventOf: (entity, email) => ({ entity, fact, payload: payloadOf(email) }),
    appendIfFree: (store, event, email) =>
      store.append(event, { unless: { match: { fact, payload: { email } } } }),
  },
]

/** Addresses arrive in no order. The factor is odd, so no two numbers give the same one. */
const emailOf = (nth: number): string =>
  `${(Math.imul(nth, 0x9e3779b1) >>> 0).toString(36)}@example.com`

/** One way's store and vault. It is filled at its first round, so a measurement that is left out costs nothing. */
class Registry implements AsyncDisposable {
  readonly way: Way
  readonly #path: string
  readonly #size: number
  readonly #subjects: number
  readonly #keys = generateKey()
  #vault: Store | undefined
  #store: Store | undefined
  #server: Server | undefined
  #events = 0

  constructor(way: Way, folder: string, size: number) {
    this.way = way
    this.#path = join(folder, way.name)
    this.#size = size
    this.#subjects = Math.min(entityCount, Math.ceil(size / 100))
  }

  /** Gives the rate of appends that each register a new address. */
  async round({ isConnected, isNewSubject, callers }: Setting, count: number): Promise<number> {
    const store = await this.#opened(isConnected)
    const end = this.#events + count
    const caller = async (): Promise<void> => {
      while (this.#events < end) await this.#register(store, isNewSubject)
    }
    return rate(
      count,
      async () => void (await Promise.all(Array.from({ length: callers }, caller))),
    )
  }

  #next(isNewSubject: boolean): [NewEvent, string] {
    const nth = this.#events++
    const email = emailOf(nth)
    return [this.way.eventOf(`customer:${isNewSubject ? nth : nth % this.#subjects}`, email), email]
  }

  #register(store: Store, isNewSubject: boolean): Promise<unknown> {
    return this.way.appendIfFree(store, ...this.#next(isNewSubject))
  }

  *#batches(count: number): Iterable<NewEvent[]> {
    for (let left = count; left > 0; left -= batchSize)
      yield Array.from({ length: Math.min(left, batchSize) }, () => this.#next(false)[0])
  }

  async #opened(isConnected: boolean): Promise<Store> {
    this.#vault ??= await Store.open(`${this.#path} vault`)
    const encryption = { keys: this.#keys, vault: this.#vault, ...this.way.declared }
    if (this.#store === undefined) {
      this.#store = await Store.open(this.#path, { encryption })
      await this.#fill(this.#store, this.#size)
    }
    if (isConnected && this.#server === undefined) {
      await this.#store.close()
      this.#server = new Server(this.#path)
      this.#store = await Store.connect(await this.#server.url, { encryption })
      await this.#fill(this.#store, this.#subjects)
    }
    return this.#store
  }

  /** Afterwards the data keys are cached, and the store has checked that all its events are in the blind index. */
  async #fill(store: Store, count: number): Promise<void> {
    await appendAhead(store, this.#batches(count))
    await this.#register(store, false)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#store?.close()
    await this.#server?.kill()
    await this.#vault?.close()
  }
}

interface Setting {
  readonly isConnected: boolean
  readonly isNewSubject: boolean
  readonly callers: number
}

/** New subjects come last, because their keys push those of the known ones out of the cache. */
const settings: readonly Setting[] = [false, true].flatMap((isConnected) =>
  [false, true].flatMap((isNewSubject) =>
    [1, callers].map((callers) => ({ isConnected, isNewSubject, callers })),
  ),
)

const nameOf = ({ isConnected, isNewSubject, callers }: Setting): string =>
  [
    'unique value',
    isConnected ? 'connected' : 'embedded',
    isNewSubject ? 'new subject' : 'known subject',
    callers === 1 ? '1 caller' : `${callers} callers`,
  ].join(', ')

export async function uniqueValues({ events, folder }: Settings, measure: Measure): Promise<void> {
  const size = events * times.store
  await using byTag = new Registry(ways[0] as Way, folder, size)
  await using bySearch = new Registry(ways[1] as Way, folder, size)
  for (const setting of settings) {
    const share = setting.callers === 1 ? times.oneCaller : times.manyCallers
    const count = Math.ceil(events * share * (setting.isNewSubject ? times.newSubjects : 1))
    const contenders = [byTag, bySearch].map(
      (one): Contender => ({
        name: one.way.name,
        kind: one.way.kind,
        round: () => one.round(setting, count),
      }),
    )
    await measure({
      name: nameOf(setting),
      unit: 'events/s',
      size: `${count} appends to a store of ${size} events`,
      keepsGarbage: true,
      contenders,
    })
  }
}
