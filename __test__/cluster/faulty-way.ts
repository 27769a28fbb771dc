// A way to a journal on which everything goes wrong that loses no item.
import { setTimeout as sleep } from 'node:timers/promises'
import type { MemoryJournal, Way } from './memory-journal.js'

export type Random = (below: number) => number

/** `counts` gets the number of each kind of fault. They end when `isOn` says so. */
export function faultyWay(
  journal: MemoryJournal,
  random: Random,
  counts: Record<string, number>,
  { isWatched = true, isOn = (): boolean => true } = {},
): Way {
  const way = journal.way({ isWatched })
  const { put, read, last } = way
  const happens = (fault: string, oneIn: number): boolean => {
    if (!isOn() || random(oneIn) > 0) return false
    counts[fault] = (counts[fault] ?? 0) + 1
    return true
  }
  const late = async <T>(call: () => Promise<T>): Promise<T> => {
    if (happens('late call', 30)) await sleep(random(60))
    const answer = await call()
    if (happens('late answer', 30)) await sleep(random(60))
    if (happens('lost answer', 150)) throw new Error('the answer is lost')
    return answer
  }
  way.put = async (n, item, hashBefore) => {
    const once = (): Promise<boolean> => put(n, item, hashBefore)
    if (journal.last > 0 && happens('stray message', 80)) journal.stray()
    if (happens('taken, but not for good', 50)) return false
    if (happens('put after its failure', 150)) {
      void sleep(random(100))
        .then(once)
        .catch(() => {})
      throw new Error('the put takes too long')
    }
    if (happens('put twice', 30)) await once()
    return late(once)
  }
  way.read = async (after) => {
    const items = await late(() => read(after))
    if (items.length > 0 && happens('short read', 20)) return items.slice(0, random(items.length))
    if (items.length > 2 && happens('gap', 100)) return items.filter((_, nth) => nth !== 1)
    return happens('items twice', 40) ? [...items, ...items] : items
  }
  way.last = () => late(last)
  return way
}
