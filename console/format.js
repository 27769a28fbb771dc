// @ts-check
// Numbers, sizes, times and names as people read them.

const whole = new Intl.NumberFormat('en')
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })
const rounded = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })

/** @param {number} value */
export const number = (value) => whole.format(value)
/** @param {number} value */
export const about = (value) => short.format(value)

/**
 * @param {number} count
 * @param {string} one
 * @param {string} [many]
 */
export const counted = (count, one, many = `${one}s`) =>
  `${number(count)} ${count === 1 ? one : many}`

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(Math.max(Math.floor(Math.log2(bytes) / 10), 0), 4)
  return `${rounded.format(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`
}

/**
 * Returns the day and time in the user's time zone.
 * @param {string | number} time
 */
export function dayAndTime(time) {
  const date = new Date(time)
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString()
  return /** @type {const} */ ([local.slice(0, 10), local.slice(11, 19)])
}

/** @param {string | number} time */
export const moment = (time) => dayAndTime(time).join(' ')

const zoned = new Intl.DateTimeFormat('en', { timeZoneName: 'short' })

/**
 * Returns the name of the user's time zone at a time, such as `EST` or `GMT+9`.
 * @param {string} time
 */
export const zoneAt = (time) =>
  zoned.formatToParts(new Date(time)).find(({ type }) => type === 'timeZoneName')?.value ?? ''

/** Invisible and bidirectional control characters, with which one name could pass for another. */
const HIDDEN = /(?![\n\t])[\p{Cc}\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/gu

/** @param {string} text */
export function visible(text) {
  return text.replace(HIDDEN, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
