// Parses and formats timestamps, in ISO 8601 and in the formats that databases print.

export const NS_PER_MS = 1_000_000n
const DAY_SECONDS = 86_400
const DAY_NS = 86_400_000n * NS_PER_MS

/** A parsed timestamp. */
export interface TextTime {
  /** Nanoseconds since 1970, in UTC if the text has no zone. */
  readonly ns: bigint
  /** The length of the interval that the text denotes: a day, a millisecond, a microsecond or a nanosecond. */
  readonly spanNs: bigint
  /** Whether the text is a date without a time. */
  readonly isDay: boolean
  readonly hasZone: boolean
}

// A date, an optional time, and an optional zone. A zone name after an offset is ignored.
const TIME =
  /^(\d{4})(-?)(\d\d)\2(\d\d)(?:[T ](\d\d):?(\d\d)(?::?(\d\d)(?:[.,](\d+))?)?(?: ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)(?: ?\[[\w/+-]+\]| [A-Z]{3,4})?)?)?$/i
const OTHER_ZONE = /^\d{4}-?\d\d-?\d\d[T ][\d:.,]+ ?\[?([A-Z][\w/+-]+)\]?$/i

/** Parses a timestamp. On failure it returns the reason, which is '' if the text is in no known format. */
export function readTime(given: string): TextTime | string {
  const text = given.trim()
  const found = TIME.exec(text)
  if (found === null || (found[2] === '' && found[5] === undefined)) return otherForm(text)
  const [, year, , month, day, hour, minute = '00', second = '00', fraction = '', zone] = found
  // Date.UTC() would read the year 21 as 1921. Both it and this setter turn 30 February into 2 March, hence the check.
  const date = new Date(0)
  const start = date.setUTCFullYear(Number(year), Number(month) - 1, Number(day))
  if (date.getUTCDate() !== Number(day) || date.getUTCFullYear() !== Number(year)) {
    return `there is no day ${year}-${month}-${day}`
  }
  if (second === '60') return "a leap second has no time of its own: write ':59'"
  const seconds = (Number(hour ?? 0) * 60 + Number(minute)) * 60 + Number(second)
  // 24:00:00 is allowed, and means the start of the next day.
  const isOfDay = seconds < DAY_SECONDS || (seconds === DAY_SECONDS && !/[1-9]/.test(fraction))
  if (!isOfDay || Number(minute) > 59 || Number(second) > 59)
    return `there is no ${hour}:${minute}:${second}`
  const offsetMs = zone === undefined || zone === 'Z' ? 0 : offsetOf(zone)
  if (Number.isNaN(offsetMs)) return `there is no zone ${zone}`
  const ns =
    BigInt(start + seconds * 1000 - offsetMs) * NS_PER_MS +
    BigInt(Number(fraction.slice(0, 9)) * 10 ** Math.max(9 - fraction.length, 0))
  const isDay = hour === undefined
  const unitNs = fraction.length > 6 ? 1n : fraction.length > 3 ? 1000n : NS_PER_MS
  return { ns, spanNs: isDay ? DAY_NS : unitNs, isDay, hasZone: zone !== undefined }
}

/** Returns the milliseconds by which a zone is ahead of UTC, or NaN if there is no such zone. */
function offsetOf(zone: string): number {
  const [, sign, hours = '0', minutes = '0'] = /^([+-])(\d\d):?(\d\d)?$/.exec(zone) ?? []
  if (Number(hours) > 23 || Number(minutes) > 59) return Number.NaN
  return (Number(hours) * 60 + Number(minutes)) * (sign === '-' ? -60_000 : 60_000)
}

/** The likely unit of a numeric timestamp, by the number of digits that present-day times have in it. */
const UNITS: Readonly<Record<number, readonly [name: string, perMs: number]>> = {
  10: ['seconds', 0.001],
  13: ['milliseconds', 1],
  16: ['microseconds', 1000],
  19: ['nanoseconds', 1_000_000],
}

function otherForm(text: string): string {
  if (text === '') return 'it is empty'
  const digits = /^(\d+)(?:\.\d+)?$/.exec(text)?.[1]
  if (digits !== undefined) {
    const [unit, perMs] = UNITS[digits.length] ?? []
    if (perMs === undefined) return 'digits alone are ambiguous without a unit'
    const time = new Date(Math.floor(Number(digits) / perMs)).toISOString()
    return `if these are ${unit} since 1970, it is '${time}'`
  }
  const zone = OTHER_ZONE.exec(text)?.[1]
  return zone === undefined ? '' : `'${zone}' is not a supported time zone: write one like '+01:00'`
}

/** Formats nanoseconds since 1970 in ISO 8601, with 6 or 9 fractional digits. */
export function isoTime(ns: bigint, digits: 6 | 9): string {
  const rest = String(Number(ns % NS_PER_MS)).padStart(6, '0')
  const time = new Date(Number(ns / NS_PER_MS)).toISOString()
  return `${time.slice(0, -1)}${rest.slice(0, digits - 3)}Z`
}

/** A Date that keeps the sub-millisecond digits of the text that it was parsed from, for use in clocks and bounds. */
export class PreciseDate extends Date {
  /** The first and last nanosecond of the interval that it denotes, since 1970. */
  readonly firstNs: bigint
  readonly lastNs: bigint

  constructor(firstNs: bigint, lastNs: bigint) {
    super(Number(firstNs / NS_PER_MS) - (firstNs % NS_PER_MS < 0n ? 1 : 0))
    this.firstNs = firstNs
    this.lastNs = lastNs
  }

  /** If fake timers were installed first, this class extends theirs, with which `instanceof` accepts all dates or none. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return 'firstNs' in Object(value)
  }
}

/** Converts a parsed timestamp to a Date. At the end of a range, a date without a time means its last millisecond. */
export function dateOfTime({ ns, spanNs }: TextTime, isEnd: boolean): Date {
  if (spanNs < NS_PER_MS) return new PreciseDate(ns, ns + spanNs - 1n)
  return new Date(Number((isEnd ? ns + spanNs - NS_PER_MS : ns) / NS_PER_MS))
}
