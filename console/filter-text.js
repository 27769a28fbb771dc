// @ts-check
// Converts between filters as people type them and the API's parameters. Text that cannot be parsed is sent
// unchanged, so that the server reports the error.
import { dayAndTime } from './format.js'
import { membersOf } from './json.js'

/** The star that a plain name may end in. */
const PLAIN_STAR = { entity: /\*$/, scope: /(^|\/)\*$/, fact: '' }
const LOCAL_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d{3})?)?))?$/
/** In an address, such a time is in UTC. */
const WITHOUT_ZONE = /^(?:\d{4}-\d\d-\d\d|\d{4}-?\d\d-?\d\d[T ][\d:.,]+)$/i
const WITH_ZONE = /T.*(Z|[+-]\d\d:\d\d)$/
/** The defaults for the missing parts of a time. The end of a range includes its whole day, minute or second. */
const TIME_OF_DAY = { since: '00:00:00.000', until: '23:59:59.999', asOf: '23:59:59.999' }

/**
 * @param {string} name
 * @param {string} text
 * @returns {[parameter: string, value: string]}
 */
export function parameterOf(name, text) {
  switch (name) {
    case 'entity':
    case 'scope':
    case 'fact':
      return [text.replace(PLAIN_STAR[name], '').includes('*') ? `${name}Glob` : name, text]
    case 'payload':
    case 'metadata':
      return [name, matchOf(text)]
    case 'since':
    case 'until':
    case 'asOf':
      return [name, instantOf(text.trim(), TIME_OF_DAY[name])]
    default:
      return [name, name === 'id' ? text.trim() : text]
  }
}

/**
 * @param {string} parameter
 * @param {string} value
 */
export function typedOf(parameter, value) {
  switch (parameter) {
    case 'payload':
    case 'metadata':
      return isJson(value) ? equationOf(value) : value
    case 'since':
    case 'until':
    case 'asOf': {
      if (WITHOUT_ZONE.test(value)) return `${value} UTC`
      if (!WITH_ZONE.test(value) || Number.isNaN(Date.parse(value))) return value
      const [day, time] = dayAndTime(value)
      const isSame = (/** @type {string} */ text) =>
        instantOf(text, TIME_OF_DAY[parameter]) === value
      return [day, `${day} ${time.slice(0, 5)}`].find(isSame) ?? `${day} ${time}`
    }
    default:
      return value
  }
}

/**
 * Converts a local time to UTC, so that an address shows the same events in every time zone.
 * @param {string} typed
 * @param {string} completion
 */
function instantOf(typed, completion) {
  const text = typed.replace(/(?<=\d[T ])\d:/, '0$&')
  if (/ UTC$/i.test(text)) return text.slice(0, -' UTC'.length)
  const [, day, time = ''] = LOCAL_TIME.exec(text) ?? []
  const ms = Date.parse(`${day}T${time}${completion.slice(time.length)}`)
  // Date would accept 30 February as 2 March.
  return Number.isNaN(ms) || dayAndTime(ms)[0] !== day ? text : new Date(ms).toISOString()
}

/**
 * Whether `since` is later than `until`, so that no event can match.
 * @param {URLSearchParams} filters
 */
export function isBackwardsRange(filters) {
  /** @param {'since' | 'until'} name */
  const msOf = (name) => {
    const value = filters.get(name) ?? ''
    const [, day, time = ''] = LOCAL_TIME.exec(value) ?? []
    return Date.parse(day ? `${day}T${time}${TIME_OF_DAY[name].slice(time.length)}Z` : value)
  }
  return msOf('since') > msOf('until')
}

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/**
 * Turns `customer.id = c-17` into `{"customer":{"id":"c-17"}}`.
 * @param {string} text
 */
function matchOf(text) {
  const [, path, value = ''] = /^([^={]+)=(.*)$/.exec(text)?.map((part) => part.trim()) ?? []
  if (path === undefined) return text
  const json = isJson(value) ? value : JSON.stringify(value)
  return path.split('.').reduceRight((inner, name) => `{${JSON.stringify(name)}:${inner}}`, json)
}

/**
 * The inverse of `matchOf()`. Returns the JSON unchanged if it cannot be written as an equation.
 * @param {string} json
 */
function equationOf(json) {
  /** @type {string[]} */
  const path = []
  let value = json
  while (value.startsWith('{')) {
    const [member] = membersOf(value)
    if (member === undefined) break
    path.push(member[0])
    value = member[1]
  }
  const texts = [value.slice(1, -1), value].map((side) => `${path.join('.')} = ${side}`)
  return texts.find((text) => matchOf(text) === json) ?? json
}
