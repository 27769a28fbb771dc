// A sequential model of all writing calls. A lane has names of its own, and one burst of calls at a time, which any client makes
// without waiting in between. Each burst begins after the one before has resolved, so real time fixes the order of all calls of a
// lane, and every result is known.
import { expect, vi } from 'vitest'
import type { Store } from '../../index.js'

export type Random = (below: number) => number

interface Item {
  readonly payload: number
  readonly deletedBy: Set<object>
  isRedacted: boolean
}

/** Starts a call and changes the model at once. The promise checks the result. */
type Step = (store: Store) => Promise<unknown>

const VERSIONS = 4
const JOBS = 2000
const PATIENT = { timeout: 60_000, interval: 10 }

export class Lane {
  readonly name: string
  readonly #random: Random
  readonly #items: Item[] = []
  /** Deletions that can be taken back. */
  #deletions: { id?: string }[] = []
  #value: number | undefined
  #hasIndex = false
  #maxCount: number | undefined
  readonly #snapshots = new Map<number, number>()
  /** The position of the consumer that does not run; undefined if it is deleted. */
  #stoppedAt: number | undefined
  #resets = 0
  #firstJob = 0
  #skipped = 0
  #last = 0

  constructor(name: string, random: Random) {
    this.name = name
    this.#random = random
  }

  /** `own` has no network before it. `worker` runs the consumer whose handler always fails. */
  async begin(own: Store, worker: Store): Promise<void> {
    const many = (entity: string, length: number) =>
      Array.from({ length }, () => ({ entity, fact: 'f' }))
    await own.append(many(`${this.name}/state`, VERSIONS))
    this.#firstJob = (await own.append(many(`${this.name}/job`, JOBS))).position
    await this.revive(own)
    const fail = () => Promise.reject(new Error('refused'))
    const options = { attempts: 1, retryDelayMs: [1, 1], onRetry() {}, onParked() {} } as const
    await worker.consume(`${this.name}/failing`, { entity: `${this.name}/job` }, fail, {
      from: 'start',
      ...options,
    })
    await this.#untilParked(own)
  }

  /** Makes the consumer that does not run anew, if it was deleted. */
  async revive(own: Store): Promise<void> {
    if (this.#stoppedAt !== undefined) return
    const consumer = await own.consume(`${this.name}/stopped`, { fact: 'none' }, () => {}, {
      from: 'start',
    })
    // It stands by while the journal is slow, and exists only when it has run.
    await vi.waitUntil(() => consumer.active, PATIENT)
    await consumer.upTo()
    await consumer.close()
    await own.consumers.reset(`${this.name}/stopped`, { from: 'start' })
    this.#stoppedAt = -1
  }

  /** Notes that a compaction has made all deletions final. */
  compacted(): void {
    this.#deletions = []
  }

  async burst(store: Store): Promise<void> {
    const steps = [
      this.#append,
      this.#delete,
      this.#redact,
      this.#undelete,
      this.#setValue,
      this.#setRule,
      this.#deleteRule,
      this.#release,
      this.#saveSnapshot,
      this.#deleteSnapshots,
      this.#reset,
      this.#deleteConsumer,
    ]
    const calls = Array.from({ length: 1 + this.#random(4) }, () =>
      (steps[this.#random(steps.length)] as Step)(store),
    )
    if (this.#random(3) === 0) calls.push(this.#toggleIndex(store))
    if (this.#random(3) === 0) calls.push(this.#unpark(store))
    // The client reads without sync(), so this write is all that makes its node current.
    await Promise.all([...calls, this.#setValue(store)])
    await this.#untilParked(store)
    await this.check(store)
  }

  readonly #append: Step = async (store) => {
    const payload = ++this.#last
    const version = this.#items.push({ payload, deletedBy: new Set(), isRedacted: false }) - 1
    expect(await store.append({ entity: this.name, fact: 'added', payload })).toMatchObject({
      version,
    })
  }

  readonly #delete: Step = async (store) => {
    const [appended, deletion] = [this.#append(store), {} as { id?: string }]
    const events = this.#items.filter(({ deletedBy }) => deletedBy.size === 0).length
    for (const { deletedBy } of this.#items) deletedBy.add(deletion)
    const [, deleted] = await Promise.all([appended, store.delete(this.name)])
    expect(deleted).toMatchObject({ events })
    this.#deletions.push(Object.assign(deletion, { id: deleted.id }))
  }

  readonly #redact: Step = (store) => {
    const appended = this.#append(store)
    for (const item of this.#items) item.isRedacted = true
    return Promise.all([appended, store.redact(this.name), store.redact(this.name, { tags: true })])
  }

  readonly #undelete: Step = async (store) => {
    const [deletion] = this.#deletions.splice(this.#random(this.#deletions.length + 1), 1)
    if (deletion?.id === undefined) return
    const shown = this.#items.filter(
      ({ deletedBy }) => deletedBy.delete(deletion) && deletedBy.size === 0,
    )
    expect(await store.undelete(deletion.id)).toMatchObject({ events: shown.length })
  }

  readonly #setValue: Step = (store) => {
    this.#value = this.#random(5) === 0 ? undefined : this.#random(3)
    return store.meta.set(this.name, this.#value)
  }

  readonly #setRule: Step = (store) => {
    this.#maxCount = 1_000_000 + this.#random(3)
    return store.retention.set({
      name: this.name,
      match: { fact: 'none' },
      maxCount: this.#maxCount,
    })
  }

  readonly #deleteRule: Step = async (store) => {
    const wasThere = this.#maxCount !== undefined
    this.#maxCount = undefined
    expect(await store.retention.delete(this.name)).toBe(wasThere)
  }

  /** A release also makes the client record its folds again. */
  readonly #release: Step = async (store) => {
    expect(await store.retention.release(this.name)).toBe(false)
  }

  readonly #toggleIndex: Step = async (store) => {
    this.#hasIndex = !this.#hasIndex
    if (this.#hasIndex) await store.indexes.create({ name: this.name, on: 'id' })
    else expect(await store.indexes.delete(this.name)).toBe(true)
  }

  readonly #saveSnapshot: Step = (store) => {
    const snapshot = { version: this.#random(VERSIONS), state: ++this.#last }
    this.#snapshots.set(snapshot.version, snapshot.state)
    return store.snapshots.save(`${this.name}/state`, snapshot)
  }

  readonly #deleteSnapshots: Step = async (store) => {
    const { size } = this.#snapshots
    this.#snapshots.clear()
    expect(await store.snapshots.delete(`${this.name}/state`)).toBe(size)
  }

  readonly #reset: Step = async (store) => {
    if (this.#stoppedAt === undefined) return
    const [from, again] = [this.#random(JOBS), this.#random(2) === 0]
    this.#stoppedAt = from - 1
    this.#resets += again ? 1 : 0
    await store.consumers.reset(`${this.name}/stopped`, { from, again })
  }

  readonly #deleteConsumer: Step = async (store) => {
    const wasThere = this.#stoppedAt !== undefined
    this.#stoppedAt = undefined
    expect(await store.consumers.delete(`${this.name}/stopped`)).toBe(wasThere)
  }

  readonly #unpark: Step = async (store) => {
    const [name, key] = [`${this.name}/failing`, `${this.name}/job`]
    if (this.#random(2) === 0) return expect(await store.consumers.retry(name, key)).toBe(1)
    this.#skipped++
    await store.consumers.skip(name, key)
  }

  async #untilParked(store: Store): Promise<void> {
    const parked = () => store.consumers.parked(`${this.name}/failing`).first()
    const { position } = await vi.waitUntil(parked, PATIENT)
    expect(position - this.#firstJob).toBe(this.#skipped)
  }

  async check(store: Store): Promise<void> {
    const { name } = this
    const snapshots = []
    for (const { version } of await store.snapshots.list(`${name}/state`).toArray())
      snapshots.push([
        version,
        (await store.snapshots.load(`${name}/state`, { atMost: version }))?.state,
      ])
    expect({
      name,
      payloads: (await store.stream(name).toArray()).map(({ payload }) => payload),
      value: await store.meta.get(name),
      hasIndex: (await store.indexes.list().toArray()).some((index) => index.name === name),
      maxCount: (await store.retention.list().toArray()).find((rule) => rule.name === name)
        ?.maxCount,
      snapshots,
      stoppedAt: (await store.consumers.get(`${name}/stopped`))?.position,
      resets: await store.stream(`$consumer/${name}/stopped`).count(),
    }).toEqual({
      name,
      payloads: this.#items
        .filter(({ deletedBy }) => deletedBy.size === 0)
        .map(({ payload, isRedacted }) => (isRedacted ? undefined : payload)),
      value: this.#value,
      hasIndex: this.#hasIndex,
      maxCount: this.#maxCount,
      snapshots: [...this.#snapshots].sort(([a], [b]) => b - a),
      stoppedAt: this.#stoppedAt,
      resets: this.#resets,
    })
  }

  /** Checks what a late original could still change. */
  async checkAtEnd(store: Store): Promise<void> {
    await this.#untilParked(store)
    await this.check(store)
  }
}
