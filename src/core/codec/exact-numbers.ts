// Handles JSON numbers that a double cannot hold, such as 64-bit ids and amounts with 18 decimals. JSON.parse() rounds
// them silently, so JSON text is parsed here whenever its numbers end up in a filter or in the log.
import { parseJson } from '../loop/platform.js'
import { JsonText } from './json.js'
import { endOfString } from './json-members.js'

/** Matches every number with 16 or more digits or a three-digit exponent, with rare false positives. */
const MAY_HAVE_LONG_NUMBER = /(?:^|[:,[])\s*-?\d(?:[\d.]{15}|[\d.]*[eE][+-]?\d{3})/
const NUMBER = /^-?(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/

export const isJsonNumber = (text: string): boolean => NUMBER.test(text)

/** Whether a double is so large that several whole numbers round to it. */
export const isAmbiguous = (number: number): boolean => Math.abs(number) > Number.MAX_SAFE_INTEGER

/** Returns a canonical spelling of a number's magnitude. */
function magnitudeOf(text: string): string {
  const [, whole = '', fraction = '', exponent = '0'] = NUMBER.exec(text) ?? []
  const digits = whole + fraction
  const start = digits.search(/[1-9]/)
  if (start < 0) return '0'
  let end = digits.length
  while (digits[end - 1] === '0') end--
  return `${digits.slice(start, end)}e${Number(exponent) + whole.length - end}`
}

/** Whether a JSON number may lose precision as a double. */
export function isLongNumber(text: string): boolean {
  if (!MAY_HAVE_LONG_NUMBER.test(text)) return false
  const number = Number(text)
  return isAmbiguous(number) || magnitudeOf(text) !== magnitudeOf(String(number))
}

/** Like JSON.parse(), but each long number is a `JsonText` with all its digits. */
export function parseExact(json: string): unknown {
  return MAY_HAVE_LONG_NUMBER.test(json) ? parseKeeping(json, isLongNumber) : parseJson(json)
}

/**
 * Like `parseExact()`, but keeps the digits of every number. In a filter, a plain 1 would also match a stored
 * 1.000000000000000001, as it does in JavaScript.
 */
export const parseFilter = (json: string): unknown => parseKeeping(json, () => true)

/** Whether valid JSON has a number that JSON.parse() would round. */
export const hasLongNumber = (json: string): boolean =>
  MAY_HAVE_LONG_NUMBER.test(json) && !numbersIn(json, isLongNumber).next().done

export const longNumbersIn = (json: string): string[] =>
  Array.from(numbersIn(json, isLongNumber), ([digits]) => digits)

function parseKeeping(json: string, isKept: (digits: string) => boolean): unknown {
  const rounded: unknown = parseJson(json)
  const quoted = withNumbersQuoted(json, isKept)
  return quoted === undefined ? rounded : merged(rounded, parseJson(quoted))
}

function* numbersIn(
  json: string,
  isKept: (digits: string) => boolean,
): Generator<RegExpExecArray, void> {
  const tokens = /"|-?\d[\d.eE+-]*/g
  for (let found = tokens.exec(json); found !== null; found = tokens.exec(json)) {
    if (found[0] === '"') tokens.lastIndex = endOfString(json, found.index)
    else if (isKept(found[0])) yield found
  }
}

function withNumbersQuoted(json: string, isKept: (digits: string) => boolean): string | undefined {
  let [quoted, copied] = ['', 0]
  for (const { 0: digits, index } of numbersIn(json, isKept)) {
    quoted += `${json.slice(copied, index)}"${digits}"`
    copied = index + digits.length
  }
  return copied === 0 ? undefined : quoted + json.slice(copied)
}

/** Merges two parses of the same JSON. They differ only where `quoted` has a number's digits as a string. */
function merged(rounded: unknown, quoted: unknown): unknown {
  if (typeof rounded === 'number' && typeof quoted === 'string') return new JsonText(quoted)
  if (typeof rounded !== 'object' || rounded === null) return rounded
  for (const [key, member] of Object.entries(rounded))
    Reflect.set(rounded, key, merged(member, Reflect.get(quoted as object, key)))
  return rounded
}
