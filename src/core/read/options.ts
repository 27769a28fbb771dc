// Validates the options of verify() and of the lists of names.
import { trustedHead } from '../../integrity/options.js'
import type { HeadText } from '../../proof/signed-formats.js'
import type { NameOptions, VerifyOptions } from '../../types/index.js'
import type { ProgressOptions } from '../addon/progress.js'
import { entityName } from '../validate/entity-name.js'
import { integer, optionalSignal, readFields } from '../validate/options.js'
import { progressListener } from '../validate/progress.js'
import { wellFormed } from '../validate/text.js'

export interface CheckedVerifyOptions extends Pick<ProgressOptions, 'signal' | 'onProgress'> {
  readonly entity: string | undefined
  readonly since: HeadText | undefined
}

export function verifyOptions(options: VerifyOptions | undefined): CheckedVerifyOptions {
  const given = readFields(options ?? {}, 'options', ['entity', 'since', 'signal', 'onProgress'])
  return {
    entity:
      given.entity === undefined ? undefined : entityName(given.entity, 'verify', 'options.entity'),
    since: trustedHead(given.since, 'options.since'),
    signal: optionalSignal(given.signal),
    onProgress: progressListener(given.onProgress),
  }
}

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
