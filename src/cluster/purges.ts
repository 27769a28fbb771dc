// Repeats on this node's files the purges that other nodes have made on theirs.

import type { WriterContext } from '../core/context.js'
import { Mutex } from '../core/loop/mutex.js'
import { compactFinal } from '../deletion/compaction/compact.js'
import { compactFiles } from '../deletion/compaction/compact-files.js'
import { randomId } from './items.js'
import type { Replica } from './replica.js'

/** The state value that each compaction sets. The engine chooses this name. */
const FINAL = 'final'
/** The state values that ask all nodes for a purge. Each has the run that asks, and a random id. */
const REQUESTS = {
  buckets: 'purgeBuckets',
  values: 'purgeValues',
  expired: 'purgeExpired',
} as const

export const PURGE_REQUESTS: readonly string[] = [FINAL, ...Object.values(REQUESTS)]

export class Purges {
  readonly #context: WriterContext
  readonly #replica: Pick<Replica, 'compacted'>
  readonly #run: string
  readonly #mutex = new Mutex()

  constructor(context: WriterContext, replica: Pick<Replica, 'compacted'>, run: string) {
    this.#context = context
    this.#replica = replica
    this.#run = run
  }

  /** Makes the other nodes purge their buckets, the replaced values in their state logs, or their expired events. */
  request(what: keyof typeof REQUESTS): Promise<void> {
    const request = Buffer.from(`${this.#run} ${randomId()}`)
    return this.#context.state.set('node', REQUESTS[what], request, -1)
  }

  /** Resolves when this node's files lack what the latest compaction on any node made final, and what was requested. */
  follow(): Promise<void> {
    return this.#mutex.run(() => this.#follow())
  }

  async #follow(): Promise<void> {
    const read = async (name: string) =>
      Buffer.from((await this.#context.state.get('node', name)) ?? [])
    // The requests come first, because each is written after the compaction that it refers to.
    const buckets = (await read(REQUESTS.buckets)).toString()
    const values = (await read(REQUESTS.values)).toString()
    const expired = (await read(REQUESTS.expired)).toString()
    const final = (await read(FINAL)).toString('hex')
    const [doneFinal = '', doneBuckets = '', doneValues = '', doneExpired = ''] =
      this.#replica.compacted?.split('/') ?? []
    const purgeBucket = buckets !== doneBuckets && !buckets.startsWith(this.#run)
    if (final !== doneFinal || expired !== doneExpired || purgeBucket)
      await compactFinal(this.#context, purgeBucket)
    if (values !== doneValues) await compactFiles(this.#context.session, 'state', 0)
    const all = [final, buckets, values, expired]
    if (all.some((one) => one !== '')) this.#replica.compacted = all.join('/')
  }
}
