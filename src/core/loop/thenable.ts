/** Whether `await` would wait for a value. `instanceof Promise` misses other realms, libraries, and a replaced global. */
export function isThenable(value: unknown): value is Promise<unknown> {
  return typeof (value as { then?: unknown } | null | undefined)?.then === 'function'
}
