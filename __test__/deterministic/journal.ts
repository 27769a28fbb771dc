// A journal whose requests and replies are steps.
import { createHash } from 'node:crypto'
import type { Journal } from '../../index.js'
import { type HomeCall, homeOver, JOURNAL_HOME } from '../../src/cluster/interface/journal-home.js'
import { JOURNAL_TRANSACTIONS } from '../../src/cluster/interface/journal-transactions.js'
import { MemoryHome } from '../helpers/memory-home.js'
import { chance } from './random.js'
import { SimulatedRows } from './rows.js'
import { fail, note, type Process, schedule, sim } from './scheduler.js'
import { delayOf } from './seams/network.js'

/** How a journal's database holds the whole store. */
export interface HomeSettings {
  readonly keepMs: number
  /** Behind a pooler there are no locks. An unreliable one is also lost while its process is isolated. */
  readonly locks: 'none' | 'reliable' | 'unreliable'
}

export class SimulatedJournal {
  /** The share of requests, and of replies, that are lost. */
  losses = 0
  /** While this is set, every put fails, and reads succeed. */
  isReadOnly = false
  /** Called for each stored entry, before its sender hears of that. */
  onEntry: ((sender: Process, entry: Buffer) => void) | undefined
  /** Called for each piece of a base that is sent or fetched. */
  onPiece: ((process: Process) => void) | undefined
  readonly #items: { n: number; item: Uint8Array }[] = []
  readonly rows = new SimulatedRows()
  readonly #watchers = new Set<{ process: Process; wake(): void }>()

  /** The entries below this one are pruned. */
  #first = 1
  readonly #locks = new Map<string, Process>()
  readonly #home = new MemoryHome({
    at: (n) => (n < this.#first ? undefined : this.#items[n - 1]?.item),
    prune: (below) => {
      this.#first = Math.max(this.#first, Math.min(below, this.#items.length))
    },
  })

  #runAtHome(process: Process, { locks }: HomeSettings, name: HomeCall, args: unknown[]): unknown {
    if (name === 'announce') {
      if (locks !== 'none') this.#locks.set(args[0] as string, process)
      return locks !== 'none'
    }
    if (name === 'absent')
      return (args[0] as string[]).filter((run) => {
        const holder = this.#locks.get(run)
        return !holder?.isAlive || (locks === 'unreliable' && holder.isolatedUntil > sim.now)
      })
    const result = Reflect.apply(this.#home[name], this.#home, args)
    if (!this.#home.isWhole && this.#items.length > 0)
      fail('the database lacks a part of the store')
    if (name === 'add' || name === 'piece') this.onPiece?.(process)
    return result
  }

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
  connect(hasHints: boolean, home?: HomeSettings): Journal {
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
      read: (after) =>
        call('read', () => this.#items.slice(Math.max(after, this.#first - 1)).slice(0, 50)),
      last: () => call('last', () => this.#items.length),
      async prune() {},
      async close() {},
      ...(hasHints && { watch }),
      ...(home && {
        [JOURNAL_HOME]: homeOver(home.keepMs, (name, args) =>
          call(name, () => this.#runAtHome(process, home, name, args)),
        ),
      }),
      ...{ [JOURNAL_TRANSACTIONS]: this.rows.connect((...args) => this.#put(...args)) },
    }
  }
}
