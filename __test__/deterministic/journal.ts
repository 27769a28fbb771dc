// A journal whose requests and replies are steps.
import { createHash } from 'node:crypto'
import type { Journal } from '../../index.js'
import { JOURNAL_TRANSACTIONS } from '../../src/base/journal-transactions.js'
import { chance } from './random.js'
import { SimulatedRows } from './rows.js'
import { note, type Process, schedule, sim } from './scheduler.js'
import { delayOf } from './seams/network.js'

export class SimulatedJournal {
  /** The share of requests, and of replies, that are lost. */
  losses = 0
  /** While this is set, every put fails, and reads succeed. */
  isReadOnly = false
  /** Called for each stored entry, before its sender hears of that. */
  onEntry: ((sender: Process, entry: Buffer) => void) | undefined
  readonly #items: { n: number; item: Uint8Array }[] = []
  readonly rows = new SimulatedRows()
  readonly #watchers = new Set<{ process: Process; wake(): void }>()

  #put(n: number, item: Uint8Array, hashBefore: Uint8Array): boolean {
    const before = this.#items.at(-1)
    if (n !== this.#items.length + 1) return false
    if (before && !createHash('sha256').update(before.item).digest().equals(hashBefore))
      return false
    this.#items.push({ n, item })
    note(`entry ${n}`)
    for (const { process, wake } of this.#watchers)
      schedule(process, delayOf(process), 'hint', wake)
    return true
  }

  /** Returns the journal as the current process reaches it. Without `hasHints`, nodes have to poll it. */
  connect(hasHints: boolean): Journal {
    const process = sim.current
    const call = <T>(name: string, apply: () => T): Promise<T> =>
      new Promise((resolve, reject) => {
        const reply = (run: () => void) => schedule(process, delayOf(process), `end ${name}`, run)
        const lose = () => reply(() => reject(new Error('The connection was lost.')))
        if (chance(this.losses)) return void lose()
        schedule(sim.world, delayOf(process), `journal ${name}`, () => {
          const result = apply()
          if (chance(this.losses)) lose()
          else reply(() => resolve(result))
        })
      })
    const watch = (wake: () => void) => {
      const watcher = { process, wake }
      this.#watchers.add(watcher)
      return () => void this.#watchers.delete(watcher)
    }
    return {
      label: 'the simulated journal',
      put: (n, item, hash) => {
        if (this.isReadOnly)
          return call('put', () => {}).then(() => Promise.reject(new Error('It is read-only.')))
        const own = Uint8Array.from(item)
        return call('put', () => {
          const isStored = this.#put(n, own, hash)
          if (isStored) this.onEntry?.(process, Buffer.from(own))
          return isStored
        })
      },
      read: (after) => call('read', () => this.#items.slice(after, after + 50)),
      last: () => call('last', () => this.#items.length),
      async prune() {},
      async close() {},
      ...(hasHints && { watch }),
      ...{ [JOURNAL_TRANSACTIONS]: this.rows.connect((...args) => this.#put(...args)) },
    }
  }
}
