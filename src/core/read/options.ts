import type { NameOptions } from '../../types/index.js'
import { integer, optionalSignal, readFields } from '../validate/options.js'
import { wellFormed } from '../validate/text.js'

export interface CheckedNameOptions {
  readonly prefix: string
  readonly after: string | undefined
  readonly limit: number | undefined
  readonly signal: AbortSignal | undefined
}

export function nameOptions(options: NameOptions | undefined): CheckedNameOptions {
  const given = readFields(options ?? {}, 'options', ['prefix', 'after', 'limit', 'signal'])
  const { after, limit } = given
  const prefix = given.prefix === undefined ? '' : wellFormed(given.prefix, 'options.prefix')
  return {
    prefix,
    after: after === undefined ? undefined : wellFormed(after, 'options.after'),
    limit:
      limit === undefined ? undefined : integer(limit, 'options.limit', 0, Number.MAX_SAFE_INTEGER),
    signal: optionalSignal(given.signal),
  }
}
