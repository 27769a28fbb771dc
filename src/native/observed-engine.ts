// Objects of the engine whose work a manual time waits for.

import { isThenable } from '../base/thenable.js'
import type { MovedTime } from './manual-time.js'

type Method = (...args: readonly unknown[]) => unknown

/** The engine's own objects. Only these can be passed to it. */
const originals = new WeakMap<object, object>()

/** Returns an object of the engine that notes each call until it is answered, and appends until they have settled. */
export function observed<T>(object: T, time: MovedTime): T {
  if (!isOfEngine(object)) return object
  const observer = new Proxy(object, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name, target)
      if (typeof member !== 'function') return member
      return (...args: readonly unknown[]) => {
        // The queue of appends calls these when it has one, and when all have settled.
        if (name === 'ref') time.begin()
        if (name === 'unref') time.end()
        const answer = (member as Method).apply(target, args.map(originalOf))
        if (!isThenable(answer)) return observed(answer, time)
        time.during(answer)
        return answer.then((value: unknown) => observed(value, time))
      }
    },
  })
  originals.set(observer, object)
  return observer
}

function isOfEngine(value: unknown): value is object {
  return typeof value === 'object' && /^Native/.test(value?.constructor.name ?? '')
}

function originalOf(value: unknown): unknown {
  return originals.get(value as object) ?? value
}
