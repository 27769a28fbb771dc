// Validates the arguments of backups, exports and imports.

import { existsSync } from 'node:fs'
import { Readable } from 'node:stream'
import type { ReadableStream } from 'node:stream/web'
import { matchFilters } from '../core/append/conditions.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { EVERYTHING } from '../core/read/filter.js'
import { isUint8 } from '../core/validate/bytes.js'
import {
  boolean,
  type Fields,
  oneOf,
  optionalSignal,
  readFields,
} from '../core/validate/options.js'
import { progressListener } from '../core/validate/progress.js'
import { directoryOf, isUrl } from '../files/directory.js'
import { checkSubject } from '../personal/codec/envelope.js'
import type { BackupOptions, ExportOptions, Progress, TransferOptions } from '../types/index.js'

export interface CheckedBackup {
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((progress: Progress) => void) | undefined
}

export interface CheckedTransfer extends CheckedBackup {
  readonly format: 'ndjson' | 'cloudevents'
}

const KEYS = ['format', 'signal', 'onProgress'] as const

function checked({ format, signal, onProgress }: Fields<(typeof KEYS)[number]>): CheckedTransfer {
  return {
    format:
      format === undefined ? 'ndjson' : oneOf(format, 'options.format', ['ndjson', 'cloudevents']),
    signal: optionalSignal(signal),
    onProgress: progressListener(onProgress),
  }
}

export function backupOptions(options: BackupOptions | undefined): CheckedBackup {
  const { signal, onProgress } = readFields(options ?? {}, 'options', ['signal', 'onProgress'])
  return { signal: optionalSignal(signal), onProgress: progressListener(onProgress) }
}

/** Returns the absolute path of a file, or an iterable of text chunks or events. */
export function importSource(value: unknown): string | Iterable<unknown> | AsyncIterable<unknown> {
  const isOther = typeof value === 'object' && value !== null && !isUrl(value)
  if (typeof value === 'string' && /^\s*(?:\{|\[\s*\{)/.test(value) && !existsSync(value)) {
    throw invalidArgument('source', 'is JSON instead of a path: pass it in an array, as [text]')
  }
  if (!isOther) return directoryOf(value, 'source')
  if (isUint8(value)) return [value]
  // Convert a web stream, because its own iterator cannot be stopped while it is stalled.
  if (Object.prototype.toString.call(value) === '[object ReadableStream]') {
    return Readable.fromWeb(value as ReadableStream, { objectMode: true })
  }
  if (Symbol.asyncIterator in value || Symbol.iterator in value) return value as Iterable<unknown>
  const advice = 'entity' in value ? ': put a single event into an array' : ''
  throw invalidArgument(
    'source',
    `must be a path, a stream or events, not ${describe(value)}${advice}`,
  )
}

export function importOptions(options: TransferOptions | undefined): CheckedTransfer {
  return checked(readFields(options ?? {}, 'options', KEYS))
}

export function exportOptions(options: ExportOptions | undefined): CheckedTransfer & {
  readonly filters: readonly CheckedFilter[]
  readonly partial: boolean
  readonly subject?: string
} {
  const fields = readFields(options ?? {}, 'options', [...KEYS, 'match', 'partial', 'subject'])
  const { match } = fields
  const filters = match === undefined ? EVERYTHING : matchFilters(match, 'options.match')
  // An undefined subject must not turn a request for one person's data into an export of everything.
  const subject = 'subject' in (options ?? {}) && checkSubject(fields.subject, 'options.subject')
  // A person's export is no basis for states, and asks only for what the store still has.
  const partial = boolean(fields.partial ?? false, 'options.partial') || subject !== false
  return { ...checked(fields), filters, partial, ...(subject && { subject }) }
}
