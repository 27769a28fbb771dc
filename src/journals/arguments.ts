// Validates the arguments of both journals. No message repeats an address, because it may have a password.
import { describe, isRecord } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'

/** Names a value that may be an address. */
export function kindOf(value: unknown): string {
  return typeof value === 'string' ? 'a string' : describe(value)
}

export function plainObject(value: unknown, argument: string): object {
  if (isRecord(value)) return value
  throw invalidArgument(argument, `must be a plain object, not ${kindOf(value)}`)
}

/** Validates the name of a journal. The rule is the same for both, and fits the subjects and streams of NATS. */
export function journalName(value: unknown): string {
  if (typeof value === 'string' && /^[\w-]{1,64}$/.test(value)) return value
  throw invalidArgument(
    'settings.name',
    "must be 1 to 64 letters from a to z, digits, '-' or '_', such as 'shop'",
  )
}

/** Returns a copy of the options for a client. `refused` are those that the address sets. */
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

export interface Address {
  readonly scheme: string
  /** The user and the password as they were written, or nothing. */
  readonly credentials: string
  /** Each with its port, if it has one. */
  readonly hosts: readonly string[]
  /** The path and the query. */
  readonly rest: string
}

/** Parses a URL that may have several comma-separated hosts. Returns undefined if the text is no URL. */
export function addressOf(text: string): Address | undefined {
  const parts = /^([a-z]+):\/\/(?:([^/?#]*)@)?([^/?#]*)([^#]*)$/.exec(text.trim())
  if (parts === null) return undefined
  const [, scheme = '', credentials = '', list = '', rest = ''] = parts
  const hosts = list.split(',')
  const isHost = (host: string) => host !== '' && URL.canParse(`any://${host}`)
  // A password with a bare '/' would pass for a port and a path, and be shown.
  if (/^[^=]*@/.test(rest) || (list !== '' && !hosts.every(isHost))) return undefined
  return { scheme, credentials, hosts, rest }
}

export const ESCAPING = 'special characters of a password must be escaped with encodeURIComponent()'
