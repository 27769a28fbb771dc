// Wraps the addon's objects, so that a manual time knows when the engine is busy and can wait for it.

import { isThenable } from '../../core/loop/thenable.js'
import type { SimulatedTime } from './manual-time.js'

type Method = (...args: readonly unknown[]) => unknown

/** The addon's object behind each proxy. The addon does not accept proxies as arguments. */
const originals = new WeakMap<object, object>()

/**
 * Returns a proxy that reports each pending call and append to `time`. Addon objects in its results are wrapped too.
 */
export function observed<T>(object: T, time: SimulatedTime): T {
  if (!isAddonObject(object)) return object
  const observer = new Proxy(object, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name, target)
      if (typeof member !== 'function') return member
      return (...args: readonly unknown[]) => {
        // The append queue calls ref() for its first pending append, and unref() when all have settled.
        if (name === 'ref') time.begin()
        if (name === 'unref') time.end()
        const result = (member as Method).apply(target, args.map(originalOf))
        if (!isThenable(result)) return observed(result, time)
        time.during(result)
        return result.then((value: unknown) => observed(value, time))
      }
    },
  })
  originals.set(observer, object)
  return observer
}

function isAddonObject(value: unknown): value is object {
  return typeof value === 'object' && /^Native/.test(value?.constructor.name ?? '')
}

function originalOf(value: unknown): unknown {
  return originals.get(value as object) ?? value
}
