// Describes values for error messages.

/**
 * Whether a value is an ordinary object. This rules out a Date, a Map and a promise that was not awaited, which have
 * none of the expected keys and would otherwise be accepted as empty options.
 */
export function isRecord(value: unknown): value is object {
  return Object.prototype.toString.call(value) === '[object Object]'
}

/** Returns the message of an error, or any other thrown value as text. Never throws, even if the conversion does. */
export function messageOf(thrown: unknown): string {
  try {
    return String((thrown as Partial<Error> | undefined)?.message ?? thrown)
  } catch {
    return 'a value was thrown that is not an error'
  }
}

/** Describes a value in a few words. For common mistakes, it adds how to convert the value into one that can be stored. */
export function describe(value: unknown): string {
  if (value === null) return 'null'
  switch (typeof value) {
    case 'undefined':
      return 'undefined'
    case 'string':
      return value.length <= 40 ? `'${value}'` : 'a long string'
    case 'number':
    case 'boolean':
      return String(value)
    case 'bigint':
      return 'a bigint'
    case 'function':
      return 'a function'
    case 'symbol':
      return 'a symbol'
    default:
      return describeObject(value)
  }
}

function describeObject(value: object): string {
  let kind = 'Object'
  try {
    kind = Object.prototype.toString.call(value).slice(8, -1)
  } catch {
    // A revoked proxy, or a getter that throws.
  }
  switch (kind) {
    case 'Object':
    case 'Array':
      return `an ${kind.toLowerCase()}`
    case 'Promise':
      return 'a promise (await it first)'
    case 'Map':
      return 'a Map (Object.fromEntries() makes an object of it)'
    case 'Set':
      return 'a Set ([...set] makes an array of it)'
    case 'String':
    case 'Number':
    case 'Boolean':
      return `a ${kind} object (take its valueOf())`
    default:
      return `${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}`
  }
}

/** Returns the stack of an error without its message, which may quote a payload. */
export function framesOf(error: unknown): string {
  const { stack = '', message = '' } = error instanceof Error ? error : {}
  const start = stack.indexOf(message)
  const rest = start < 0 ? '' : stack.slice(start + message.length)
  return rest.match(/\n {4}at .*/g)?.join('') ?? ''
}
