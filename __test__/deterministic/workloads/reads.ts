// Reads of many kinds, beside appends, values and deletions on all machines. Nothing calls sync().
import type { Fold, Projection, Store } from '../../../index.js'
import type { Mode } from '../machines.js'
import { pick } from '../random.js'
import { fail } from '../scheduler.js'
import { World } from '../world.js'

const COUNTER = 'counter'
const COUNT: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }

/** Each returns how many events the counter has. */
const COUNTS: Record<string, (store: Store, projection: Projection<number>) => Promise<number>> = {
  stream: async (store) => (await store.stream(COUNTER).toArray()).length,
  count: (store) => store.query({ entity: COUNTER }).count(),
  latest: async (store) => ((await store.latest(COUNTER))?.version ?? -1) + 1,
  version: async (store) => (await store.version(COUNTER)) + 1,
  load: async (store) => (await store.load(COUNT, COUNTER)).state,
  entities: async (store) => (await store.entities({ prefix: COUNTER }).first())?.events ?? 0,
  upTo: (_, projection) => projection.upTo(),
}

class ReadsRun {
  readonly world: World
  /** What was acknowledged. */
  #count = 0
  readonly #values: string[] = []
  readonly #deleted: string[] = []
  #names = 0

  constructor(mode: Mode) {
    this.world = new World(mode)
  }

  readonly program = (store: Store): void => {
    const { world } = this
    const projection = store.project(COUNT, { entity: COUNTER })
    const own = { count: 0 }
    world.repeat(100, () => this.#append(store))
    world.repeat(400, () => this.#set(store))
    world.repeat(600, () => this.#delete(store))
    // Several loops, so that reads begin while the query of another is on its way.
    for (const ms of [50, 100, 200]) world.repeat(ms, () => this.#readCount(store, projection, own))
    world.repeat(200, () => this.#readChanges(store))
  }

  get #isLocal(): boolean {
    return this.world.deployment.reads === 'local'
  }

  async #append(store: Store): Promise<void> {
    const call = () => store.append({ entity: COUNTER, fact: 'counted' })
    const receipt = (await this.world.attempt('append', call))?.value
    if (receipt) this.#count = Math.max(this.#count, receipt.lastVersion + 1)
  }

  async #set(store: Store): Promise<void> {
    const name = `value:${this.#names++}`
    if (await this.world.attempt('set', () => store.meta.set(name, true))) this.#values.push(name)
  }

  async #delete(store: Store): Promise<void> {
    const entity = `note:${this.#names++}`
    const call = () => store.append({ entity, fact: 'noted' }).then(() => store.delete(entity))
    if (await this.world.attempt('delete', call)) this.#deleted.push(entity)
  }

  #read<T>(name: string, call: () => Promise<T>): Promise<{ value: T } | undefined> {
    return this.world.attempt(name, () =>
      call().catch((error) => {
        if (this.#isLocal && error.code === 'ERR_JOURNAL')
          fail('a local read needs the journal', name)
        throw error
      }),
    )
  }

  /** `own` has the highest count that this process has read. */
  async #readCount(
    store: Store,
    projection: Projection<number>,
    own: { count: number },
  ): Promise<void> {
    const [name, count] = pick(Object.entries(COUNTS))
    const least = this.#isLocal ? own.count : this.#count
    const read = await this.#read(name, () => count(store, projection))
    if (read === undefined) return
    if (read.value < least) fail('a read has missed a write', `${name}: ${read.value} of ${least}`)
    own.count = Math.max(own.count, read.value)
  }

  async #readChanges(store: Store): Promise<void> {
    const [name, entity] = [this.#values.at(-1), this.#deleted.at(-1)]
    const [value, exists] = await Promise.all([
      name === undefined ? name : this.#read('get', () => store.meta.get(name)),
      entity === undefined ? entity : this.#read('latest', () => store.latest(entity)),
    ])
    if (this.#isLocal) return
    if (value && value.value !== true) fail('a read has missed a value', name)
    if (exists?.value) fail('a read has missed a deletion', entity)
  }
}

export async function reads(mode: Mode): Promise<void> {
  const run = new ReadsRun(mode)
  await run.world.run(run.program, 2000)
}
