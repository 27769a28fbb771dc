// Validates the settings of both built-in journals. No message quotes an address, because it may contain a password.
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'

/** Describes a value for an error message, without quoting strings. */
export function kindOf(value: unknown): string {
  return typeof value === 'string' ? 'a string' : describe(value)
}

export function plainObject(value: unknown, argument: string): object {
  if (isRecord(value)) return value
  throw invalidArgument(argument, `must be a plain object, not ${kindOf(value)}`)
}

/** Validates a journal's name. Both journals allow only what is valid in NATS subjects and stream names. */
export function journalName(value: unknown): string {
  if (typeof value === 'string' && /^[\w-]{1,64}$/.test(value)) return value
  throw invalidArgument(
    'settings.name',
    "must be 1 to 64 letters from a to z, digits, '-' or '_', such as 'shop'",
  )
}

/**
 * Returns a copy of the options for the client library. `refused` lists options that belong in the setting `address`.
 */
export function clientOptions(
  value: unknown,
  refused: readonly string[],
  address: string,
): Record<string, unknown> {
  const options: Record<string, unknown> =
    value === undefined ? {} : { ...plainObject(value, 'settings.options') }
  const key = refused.find((each) => options[each] !== undefined)
  if (key === undefined) return options
  throw invalidArgument(`settings.options.${key}`, `cannot be set here: put it into ${address}`)
}

export interface JournalAddress {
  readonly scheme: string
  /** The user and password as written in the URL, or an empty string. */
  readonly credentials: string
  /** The hosts, including any ports. */
  readonly hosts: readonly string[]
  /** The path and the query. */
  readonly rest: string
}

/** Parses a URL that may have several comma-separated hosts. Returns undefined if it is malformed. */
export function addressOf(text: string): JournalAddress | undefined {
  const parts = /^([a-z]+):\/\/(?:([^/?#]*)@)?([^/?#]*)([^#]*)$/.exec(text.trim())
  if (parts === null) return undefined
  const [, scheme = '', credentials = '', list = '', rest = ''] = parts
  const hosts = list.split(',')
  const isHost = (host: string) => host !== '' && URL.canParse(`any://${host}`)
  // A password with an unescaped '/' would be mistaken for a port and a path, and then appear in messages.
  if (/^[^=]*@/.test(rest) || (list !== '' && !hosts.every(isHost))) return undefined
  return { scheme, credentials, hosts, rest }
}

export const ESCAPING = 'special characters of a password must be escaped with encodeURIComponent()'
