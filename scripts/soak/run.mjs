// What all parts of a soak share: its end, what has happened, and what has gone wrong.
import { setMaxListeners } from 'node:events'
import { setTimeout } from 'node:timers/promises'

export const built = (path) => import(new URL(`../../dist/${path}`, import.meta.url).href)

const loading = new AbortController()
const following = new AbortController()
setMaxListeners(0, loading.signal, following.signal)

/** Aborted when writers and troubles end. Subscribers go on until `over`, to catch up. */
export const calm = loading.signal
export const over = following.signal
export const calmDown = () => loading.abort()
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
export const anyOf = (list) => list[Math.floor(Math.random() * list.length)]

/** Waits, but not beyond the signal. */
export const pause = (ms, signal = calm) => setTimeout(ms, undefined, { signal }).catch(() => {})

/** Waits until something holds, and gives false if it does not in time. */
export async function until(ms, holds) {
  for (const end = Date.now() + ms; !(await holds()); await setTimeout(200)) {
    if (Date.now() > end) return false
  }
  return true
}
