// Makes `execute` a method of `Store` that also works when it is detached, as in `const { execute } = store`. Each store
// therefore has a bound `execute` of its own, which hides the one on the prototype. A program's tests must still be able
// to replace or spy on either, like any other method.

type Method = (...args: unknown[]) => unknown

/** Defines `execute` as a class defines a method: replaceable, not enumerable, and with its name and its number of parameters. */
export function defineExecute(target: object, method: Method): void {
  Object.defineProperties(method, { name: { value: 'execute' }, length: { value: 4 } })
  Object.defineProperty(target, 'execute', { value: method, writable: true, configurable: true })
}

/** Gives a store its own `execute`, which calls the one that the store inherits. */
export function bindExecute(store: object, prototype: { readonly execute: object }): void {
  // The method is looked up in each call, because a test may have replaced it.
  const bound: Method = (...args) => Object.getPrototypeOf(store).execute.apply(store, args)
  // After `spyOn(Store.prototype, 'execute')`, a test may assert `expect(store.execute).toHaveBeenCalled()`. For that,
  // the bound function needs the spy's members, such as `mock`, so it inherits those of the prototype's current method.
  const currentMembers = new Proxy(() => {}, {
    get: (_, key) => Reflect.get(prototype.execute, key),
    has: (_, key) => key in prototype.execute,
  })
  defineExecute(store, Object.setPrototypeOf(bound, currentMembers))
}
