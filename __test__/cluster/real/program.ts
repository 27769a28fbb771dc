// The program of a node, or of a client of the nodes. It appends, tells each outcome, and does as it is ordered.
import { randomInt, randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Consumer, type NodeLink, Store } from 'tetralog'
import { natsJournal } from 'tetralog/nats'
import { postgresJournal } from 'tetralog/postgres'

export type Address = { readonly name: string } & (
  | { readonly connectionString: string }
  | { readonly servers: string[] }
)

/** The last answer that a caller has got. The event of the call has `call` in its payload. */
export type Outcome = { readonly call: string; readonly at: number } & (
  | { readonly is: 'acknowledged'; readonly position: number }
  | { readonly is: 'refused' | 'unknown' }
  | { readonly is: 'unexpected'; readonly message: string }
)

export interface Payload {
  readonly call?: string
  /** The version that the event must have, because its caller has expected the one before. */
  readonly version?: number
  /** The position of the event whose effect it is. */
  readonly of?: number
}

export interface Failure {
  readonly code?: string
  readonly message: string
  readonly written?: boolean | 'unknown'
  readonly reason?: string
  readonly item?: number
}

const EXPECTED = ['ERR_JOURNAL', 'ERR_WRONG_EXPECTED_VERSION', 'ERR_UNREACHABLE']
/** Callers pause for up to this long, so that servers and nodes fit on two cores. */
const PAUSE_MS = 80

let directory = ''
let store: Store
let consumer: Consumer | undefined
let callers: Promise<void>[] = []
let isLoading = false

const tell = (outcome: Outcome) => process.send?.({ outcome })

/**
 * Makes one call. One that `repeats` has an id, and is made again while its fate is unknown. One that `races` expects a
 * version of an entity that all processes append to. A `plain` one has no id, so nothing but the store keeps it single.
 */
async function call(manner: 'repeats' | 'races' | 'plain'): Promise<void> {
  const call = randomUUID()
  const version = manner === 'races' ? ((await store.latest('race'))?.version ?? -1) + 1 : undefined
  const event = {
    entity: manner === 'races' ? 'race' : `order:${randomInt(50)}`,
    fact: 'asked',
    payload: { call, version },
    ...(manner !== 'plain' && { id: call }),
    ...(version !== undefined && { expect: version === 0 ? ('none' as const) : version - 1 }),
  }
  for (let isOpen = false; ; await sleep(PAUSE_MS)) {
    try {
      const { position } = await store.append(event)
      return void tell({ call, at: Date.now(), is: 'acknowledged', position })
    } catch (error) {
      const { code = '', written, message } = error as Failure
      if (!EXPECTED.includes(code)) throw error
      // A conflict settles the earlier attempts too: had one been stored, the id would have been found.
      isOpen = code !== 'ERR_WRONG_EXPECTED_VERSION' && (isOpen || written === 'unknown')
      if (written === true) throw new Error(`An error says that it was written: ${message}`)
      if (!isOpen || manner === 'plain' || !isLoading)
        return void tell({ call, at: Date.now(), is: isOpen ? 'unknown' : 'refused' })
    }
  }
}

function unexpected({ code, message }: Failure): void {
  if (EXPECTED.includes(code ?? '')) return
  tell({ call: '', at: Date.now(), is: 'unexpected', message: `${code}: ${message}` })
}

const orders = {
  /** Gives the port at which it serves. */
  async open(path: string, address: Address, tokens: string, link?: NodeLink): Promise<number> {
    const journal = 'servers' in address ? natsJournal(address) : postgresJournal(address)
    directory = path
    store = await Store.open(path, { journal, ...(link && { link }) })
    return Number(new URL((await store.serve({ host: '127.0.0.1', port: 0, tokens })).url).port)
  },

  async connect(urls: string[], token: string): Promise<void> {
    store = await Store.connect(urls, { token })
  },

  /** The handler decides otherwise each time, so that no second effect equals the first. */
  async consume(): Promise<void> {
    consumer = await store.consume(
      'work',
      { fact: 'asked' },
      ({ position }, { append }) =>
        append({ entity: `effect:${randomInt(50)}`, fact: 'done', payload: { of: position } }),
      {
        from: 'start',
        concurrency: 64,
        attempts: 1000,
        retryDelayMs: [20, 200],
        onRetry() {},
        onPaused() {},
      },
    )
    consumer.stopped.catch(unexpected)
  },

  load(count: number): void {
    isLoading = true
    callers = Array.from({ length: count }, async (_, nth) => {
      const manner = nth === 0 ? 'races' : nth % 2 === 0 ? 'repeats' : 'plain'
      for (; isLoading; await sleep(randomInt(PAUSE_MS))) await call(manner).catch(unexpected)
    })
  },

  async rest(): Promise<void> {
    isLoading = false
    await Promise.all(callers)
  },

  async finishEffects(): Promise<void> {
    await store.sync()
    await consumer?.upTo()
  },

  sync: () => store.sync(),

  async state() {
    const { node, item, writer, problem } = (await store.stats()).cluster ?? {}
    return { node, item: item ?? 0, writer, problem }
  },

  /** Gives why an append fails; nothing if it is stored. */
  probe: (): Promise<Failure | undefined> =>
    store.append({ entity: 'probe', fact: 'probed' }).then(
      () => undefined,
      ({ code, message, reason, item }) => ({ code, message, reason, item }),
    ),

  async copy() {
    // The files are read directly, because the node may have stopped following its journal.
    await using files = await Store.open(directory, { readOnly: true })
    const events = (await files.all().toArray()).map((event) => {
      const { position, version, entity, fact, id, recordedAtUs } = event
      const link = Buffer.from(event.link).toString('hex')
      const payload = (event.payload ?? {}) as Payload
      return { position, version, entity, fact, id, recordedAtUs, link, payload }
    })
    return { events, isSound: (await store.verify()).ok }
  },
}

export type Orders = typeof orders
export type Copy = Awaited<ReturnType<Orders['copy']>>

process.on('disconnect', () => process.exit())
process.on('message', async ([id, name, ...given]: [number, keyof Orders, ...unknown[]]) => {
  try {
    process.send?.({ id, value: await Reflect.apply(orders[name], undefined, given) })
  } catch (error) {
    process.send?.({ id, error: `${name}: ${(error as Error).message}` })
  }
})
