// Parses values that several options take: filters, times, positions and numbers.

import { parseFilter } from '../core/codec/exact-numbers.js'
import { withPrefixes } from '../core/validate/no-pattern.js'
import { dateOfTime, readTime } from '../core/validate/time.js'
import type { Filter, JsonMatch } from '../types/index.js'
import { type Options, type OptionValues, UsageError } from './command.js'

const globOption = (of: string) =>
  ({
    type: 'string',
    multiple: true,
    value: 'GLOB',
    help: `only ${of} that match this pattern, where * is any text and ? is one character`,
  }) as const

export const FILTERS = {
  entity: {
    type: 'string',
    multiple: true,
    short: 'e',
    value: 'NAME',
    help: "only this entity; 'NAME*' matches a prefix",
  },
  fact: { type: 'string', multiple: true, short: 'f', value: 'NAME', help: 'only this fact' },
  scope: {
    type: 'string',
    multiple: true,
    short: 's',
    value: 'PATH',
    help: "only this scope; 'PATH/*' includes the scopes below it",
  },
  'entity-glob': globOption('entities'),
  'fact-glob': globOption('facts'),
  'scope-glob': globOption('scopes'),
  id: { type: 'string', multiple: true, value: 'UUID', help: 'only the event with this id' },
  tag: {
    type: 'string',
    multiple: true,
    short: 't',
    value: 'TAG',
    help: 'only events with this tag; if repeated, events must have all the tags',
  },
  since: {
    type: 'string',
    value: 'TIME',
    help: "only events from this time on: '2026-11-21', '2026-11-21T08:00', or '7d' ago",
  },
  until: {
    type: 'string',
    value: 'TIME',
    help: 'only events up to this time; a date includes the whole day',
  },
  payload: {
    type: 'string',
    once: true,
    short: 'p',
    value: 'JSON',
    help: 'only events whose payload has these fields and values',
  },
  metadata: {
    type: 'string',
    once: true,
    short: 'm',
    value: 'JSON',
    help: 'only events whose metadata has these fields and values',
  },
} as const satisfies Options

type FilterValues = OptionValues<typeof FILTERS>

/** Returns the filter that the options describe. */
export const filterOf = (values: FilterValues): Filter => withPrefixes(textFilterOf(values))

/** Like `filterOf()`, but keeps the final `*` of a prefix, as a token does. */
export function textFilterOf(values: FilterValues): Filter {
  const { tag, id, since, until, payload, metadata } = values
  const [entity, fact, scope] = (['entity', 'fact', 'scope'] as const).map((name) => {
    const globs = values[`${name}-glob`]?.map((glob) => ({ glob }))
    return globs ? [...(values[name] ?? []), ...globs] : values[name]
  })
  const clock = {
    ...(since !== undefined && { from: timeOf(since, false) }),
    ...(until !== undefined && { to: timeOf(until, true) }),
  }
  return {
    ...(entity && { entity }),
    ...(fact && { fact }),
    ...(scope && { scope }),
    ...(id && { id }),
    ...(tag && { tags: { all: tag } }),
    ...((since ?? until) !== undefined && { clock }),
    ...(payload !== undefined && { payload: jsonOf(payload, '--payload') as JsonMatch }),
    ...(metadata !== undefined && { metadata: jsonOf(metadata, '--metadata') as JsonMatch }),
  }
}

const UNITS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 86_400 }

/** Parses a duration such as `90m`. Returns undefined if the text is not one. */
export function secondsOf(text: string): number | undefined {
  const [, count, unit = ''] = /^(\d+)([smhd])$/.exec(text) ?? []
  return count === undefined ? undefined : Number(count) * (UNITS[unit] ?? 0)
}

/**
 * Parses a time, which is in UTC unless it has a zone. A duration such as `90m` means that long ago. With `isEnd`, a bare date
 * means the end of that day.
 */
export function timeOf(text: string, isEnd: boolean): Date {
  const seconds = secondsOf(text)
  if (seconds !== undefined && seconds * 1000 <= Date.now())
    return new Date(Date.now() - seconds * 1000)
  const time = seconds === undefined ? readTime(text) : 'that is before 1970'
  if (typeof time === 'string') {
    const reason = time === '' ? '' : `: ${time}`
    throw new UsageError(
      `'${text}' is not a time like '2026-11-21', '2026-11-21T08:00' or '90m'${reason}`,
    )
  }
  return dateOfTime(time, isEnd)
}

export function countOf(text: string | undefined, option: string): number | undefined {
  if (text === undefined) return undefined
  if (!/^\d+$/.test(text)) {
    throw new UsageError(`--${option} must be a whole number from 0, not '${text}'`)
  }
  return Number(text)
}

export const AFTER = {
  type: 'string',
  value: 'POSITION',
  help: "begin after this position or checkpoint, or at 'start'",
} as const

/** Returns a position or checkpoint for the option `after`. */
export function resumePointOf(text: string): number | string {
  if (text === 'start') return -1
  return /^\d+$/.test(text) ? Number(text) : text
}

export const AS_OF = {
  type: 'string',
  value: 'TIME',
  help: 'read the log as it was at this recorded time or position; a date includes the whole day',
} as const

export function asOfPointOf(text: string | undefined): number | Date | undefined {
  if (text === undefined) return undefined
  return /^\d+$/.test(text) ? Number(text) : timeOf(text, true)
}

export const FORMATS = ['ndjson', 'cloudevents'] as const
export const FORMAT = {
  type: 'string',
  value: 'FORMAT',
  help: "'ndjson' (default) or 'cloudevents'",
  choices: FORMATS,
} as const

export function formatOf(text: string | undefined): (typeof FORMATS)[number] {
  const format = text === undefined ? 'ndjson' : FORMATS.find((known) => known === text)
  if (format !== undefined) return format
  throw new UsageError(`--format must be 'ndjson' or 'cloudevents', not '${text}'`)
}

export function jsonOf(text: string, option: string): unknown {
  try {
    return parseFilter(text)
  } catch {
    throw new UsageError(`${option} must be JSON, not '${text}'`)
  }
}
