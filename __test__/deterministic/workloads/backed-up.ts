// The service of the workload `operator`, and what it has promised to its callers.
import { join } from 'node:path'
import { Store, type StoreOptions } from '../../../index.js'
import { folder } from '../machines.js'
import { between, chance, pick, spread } from '../random.js'
import { fail, hooks, inside, note, Process, remark, sleep } from '../scheduler.js'
import type { Failure } from '../world.js'

const DAY_MS = 86_400_000
/** Each of these needs a segment of its own. With more than three, a compaction could wait for offloading in real time. */
const LARGE = 'x'.repeat(530_000)

let [paths, orders] = [0, 0]
hooks.beforeRun.push(() => {
  ;[paths, orders] = [0, 0]
})

export const newPath = (): string => join(folder, 'run', `disk${++paths}`)

export const addressOf = (prefix: string) => ({
  url: `s3://simulated/${prefix}?endpoint=http://bucket.invalid`,
  credentials: { accessKeyId: 'simulated', secretAccessKey: 'simulated' },
})

export const anyClock = (): number =>
  chance(0.7) ? 0 : pick([-400 * DAY_MS, -3_600_000, 120_000, 30 * DAY_MS])

export function unlessRefused(error: Failure): undefined {
  if (error.code !== 'ERR_BUCKET') throw error
  note(`refused as ${error.reason}`)
  remark(`${error.message}`)
}

const anySettings = () => ({
  intervalMs: pick([1000, 3_600_000]),
  historyMs: pick([0, 7 * DAY_MS]),
  localBytes: pick([0, 0, undefined]),
})

export class Service {
  path: string
  prefix: string
  /** The prefix that the operator has told the service to leave. */
  formerPrefix: string | undefined
  /** Whether the last start got past `open()`. With a slow bucket, that happens before the prefix has answered. */
  hasOpened = false
  /** Makes the service rely on the settings that its directory has recorded. */
  omitsSettings = false
  /** The position of each entity whose append has resolved, or has reached the consumer. */
  readonly confirmed = new Map<string, number>()
  /** The entities whose deletion was uploaded. */
  readonly deleted = new Set<string>()
  /** The entities that may be gone for a good reason. */
  readonly #excused = new Set<string>()
  readonly #settings: ReturnType<typeof anySettings>
  #running: { readonly process: Process; readonly store: Store } | undefined
  #refusal: Failure | undefined

  constructor(path: string, prefix: string, settings = anySettings()) {
    this.path = path
    this.prefix = prefix
    this.#settings = settings
  }

  /** Returns the same service for another directory. */
  at(path: string): Service {
    return new Service(path, this.prefix, this.#settings)
  }

  #open(process: Process): Promise<Store> {
    const movedFrom = this.formerPrefix && addressOf(this.formerPrefix).url
    const bucket = { ...addressOf(this.prefix), ...this.#settings, movedFrom }
    const own = { durability: 'bucket', segmentMaxBytes: 1 << 20 } as const
    const options: StoreOptions = { bucket, ...(!this.omitsSettings && own) }
    note(
      `start ${this.path.slice(folder.length)} with ${this.prefix}, and a clock that is ${process.skewMs} ms ahead`,
    )
    return Store.open(this.path, options)
  }

  async killWhileStarting(): Promise<void> {
    const process = new Process('service', anyClock())
    void inside(process, () => this.#open(process)).catch(unlessRefused)
    await sleep(spread(100, 10_000))
    note('kill the starting service')
    process.kill()
  }

  /** Returns whether the prefix has accepted it. */
  async tryStart(): Promise<boolean> {
    if (this.#running) return true
    const process = new Process('service', anyClock())
    this.hasOpened = false
    const store = await inside(process, async () => {
      const store = await this.#open(process)
      this.hasOpened = true
      await store.upload().catch(async (error: Failure) => {
        // With a slow bucket, the store opens before it has seen that it must wait for a lease.
        if (!error.message?.includes('waits up to')) throw error
        await sleep(100_000).then(() => store.upload())
      })
      await store.consume(
        'charges',
        { fact: 'placed' },
        (event) => this.#confirm(event.entity, event.position),
        { from: 'start' },
      )
      return store
    }).catch((error: Failure) => {
      this.#refusal = error
      return unlessRefused(error)
    })
    if (store === undefined) process.kill()
    this.#running = store && { process, store }
    return store !== undefined
  }

  /** A request of an earlier process may arrive late, and spoil one attempt. */
  async start(): Promise<void> {
    if ((await this.tryStart()) || (await this.tryStart())) return
    fail(`the service is refused as ${this.#refusal?.reason}`, this.#refusal?.message)
  }

  async run<T>(work: (store: Store) => Promise<T>): Promise<T> {
    await this.start()
    const { process, store } = this.#running as { process: Process; store: Store }
    return inside(process, () => work(store))
  }

  async stop(how = pick(['close', 'close', 'kill'])): Promise<void> {
    if (this.#running === undefined) return
    note(`${how} the service`)
    if (how === 'close') await this.run((store) => store.close())
    this.#running.process.kill()
    this.#running = undefined
  }

  async work(): Promise<void> {
    await this.run((store) => this.#order(store))
    // This leaves time for offloading.
    await sleep(pick([1, 1500]))
  }

  async killUnderLoad(): Promise<void> {
    await this.start()
    void this.run((store) => this.#order(store))
    if (chance(0.5)) void this.run((store) => this.deleteAndCompact(store))
    await sleep(spread(5, 2000))
    await this.stop('kill')
  }

  get keepsHistory(): boolean {
    return this.#settings.historyMs > 0
  }

  async deleteAndCompact(store: Store, purgeBucket = chance(0.5)): Promise<void> {
    await this.#deleteSome(store)
    await store.compact({ purgeBucket })
  }

  async #deleteSome(store: Store): Promise<void> {
    const entities = [...this.confirmed.keys()].filter(() => chance(0.2))
    for (const entity of entities) {
      this.#excuse(entity)
      await store.delete(entity)
    }
    await store.upload()
    for (const entity of entities) this.deleted.add(entity)
  }

  /** Accepts the loss that a repair has reported. */
  giveUp(ranges: readonly { from: number; to: number }[]): void {
    for (const [entity, position] of this.confirmed)
      if (ranges.some(({ from, to }) => position >= from && position <= to)) this.#excuse(entity)
  }

  async #order(store: Store): Promise<void> {
    const place = async () => {
      await sleep(spread(0.1, 50))
      const entity = `order:${++orders}`
      const payload = [1, 2, 7].includes(orders) ? LARGE : ''
      this.#confirm(entity, (await store.append({ entity, fact: 'placed', payload })).position)
    }
    await Promise.all(Array.from({ length: between(2, 5) }, place))
    if (chance(0.3)) await store.meta.set('orders', orders)
  }

  #confirm(entity: string, position: number): void {
    if (!this.#excused.has(entity)) this.confirmed.set(entity, position)
  }

  #excuse(entity: string): void {
    this.#excused.add(entity)
    this.confirmed.delete(entity)
  }
}
