import { messageOf } from './describe.js'

/** A getter can make a chain of causes endless. */
const MAX_CAUSES = 8

/** Returns an error, its `cause`, the cause of that, and so on, for as long as they are objects. */
export function causesOf(thrown: unknown): object[] {
  const found: object[] = []
  try {
    let one = thrown
    while (typeof one === 'object' && one !== null && !found.includes(one)) {
      if (found.push(one) === MAX_CAUSES) break
      one = (one as Error).cause
    }
  } catch {
    // A getter has thrown.
  }
  return found
}

/** A long wrapper, such as one that quotes a query, must leave room for its causes in a saved message. */
const MAX_WRAPPER_LENGTH = 300

const isError = (value: unknown): value is Error =>
  value instanceof Error || Object.prototype.toString.call(value) === '[object Error]'

/**
 * Says why something failed: an error's message, followed by whatever its `code`, `errors` and `cause` add to that.
 * `describe` gives the text of a value that is not an error. It never throws.
 */
export function reasonOf(thrown: unknown, describe: (value: unknown) => string): string {
  const seen = new Set<unknown>()
  const textOf = (error: unknown): string => {
    if (seen.has(error) || seen.add(error).size > MAX_CAUSES) return ''
    if (!isError(error)) return describe(error)
    const { message, code, errors, cause } = error as Error & { code?: unknown; errors?: unknown }
    const inner = [...(Array.isArray(errors) ? errors.slice(0, MAX_CAUSES) : []), cause]
      .map((one) => (one == null ? '' : textOf(one)))
      .filter((text, nth, all) => !String(message).includes(text) && all.indexOf(text) === nth)
      .join('; ')
    const own = inner ? String(message).slice(0, MAX_WRAPPER_LENGTH) : String(message)
    const addsCode = /^(?:string|number)$/.test(typeof code) && !(own + inner).includes(`${code}`)
    const head = [own, addsCode && `(${code})`].filter(Boolean).join(' ')
    return head && inner ? `${head}, caused by: ${inner}` : head || inner || String(error.name)
  }
  try {
    return textOf(thrown)
  } catch {
    // A getter has thrown.
    return messageOf(thrown)
  }
}
