// State shared by all parts of the soak test: its stop signals, its counters and its failures.
import { setMaxListeners } from 'node:events'
import { setTimeout } from 'node:timers/promises'

export const importBuilt = (path) => import(new URL(`../../dist/${path}`, import.meta.url).href)

const loading = new AbortController()
const following = new AbortController()
setMaxListeners(0, loading.signal, following.signal)

/** Aborted when the writers and the network faults stop. Subscribers continue until `testEnded`, to catch up. */
export const loadEnded = loading.signal
export const testEnded = following.signal
export const stopLoad = () => loading.abort()
export const finish = () => following.abort()

export const counts = new Map()
export const faults = new Map()

export function count(what) {
  counts.set(what, (counts.get(what) ?? 0) + 1)
}

export function fault(what) {
  if (!faults.has(what)) console.log(`FAULT: ${what}`)
  faults.set(what, (faults.get(what) ?? 0) + 1)
}

export const between = (least, most) => least + Math.random() * (most - least)
export const randomOf = (list) => list[Math.floor(Math.random() * list.length)]

/** Sleeps, and wakes early if the signal is aborted. */
export const pause = (ms, signal = loadEnded) =>
  setTimeout(ms, undefined, { signal }).catch(() => {})

/** Polls a condition. Resolves with false if it is not met in time. */
export async function until(ms, holds) {
  for (const end = Date.now() + ms; !(await holds()); await setTimeout(200)) {
    if (Date.now() > end) return false
  }
  return true
}
