// A program may keep a reference to a state that `apply` changes in place. A rebuild replaces that state, so the reference
// stops following the log. This file detects its use, at no cost to the current state.

/** An object with more fields is a dictionary, whose values are not worth watching one by one. */
const MAX_FIELDS = 100

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null
const isCollection = (value: unknown): value is object =>
  value instanceof Map || value instanceof Set || Array.isArray(value)

/** Calls back whenever a replaced state is read, or a collection in one of its fields. Their contents stay as they are. */
export function watchReplaced(state: unknown, next: unknown, onRead: () => void): void {
  if (!isObject(state) || !isObject(next) || state === next) return
  const names = isCollection(state) || ArrayBuffer.isView(state) ? [] : Object.keys(state)
  for (const name of names.length > MAX_FIELDS ? [] : names) {
    const field = Object.getOwnPropertyDescriptor(state, name)
    // A collection that both states have is a constant of the program.
    if (isCollection(field?.value) && field.value !== Reflect.get(next, name))
      watchInherited(field.value, onRead)
    if (field?.writable) watchField(state, name, field.value, onRead)
  }
  watchInherited(state, onRead)
}

/** Sees the use of methods, and of keys that the object lacks. */
function watchInherited(object: object, onRead: () => void): void {
  const get = (prototype: object, key: PropertyKey, receiver: unknown): unknown => {
    // Resolving a promise with the state looks for `then`.
    if (key !== 'then') onRead()
    return Reflect.get(prototype, key, receiver)
  }
  Reflect.setPrototypeOf(object, new Proxy(Object.create(Object.getPrototypeOf(object)), { get }))
}

function watchField(object: object, name: string, initial: unknown, onRead: () => void): void {
  let value = initial
  Reflect.defineProperty(object, name, {
    get() {
      onRead()
      return value
    },
    set(assigned) {
      value = assigned
    },
  })
}
