// Warns when an import skips an event that is probably not a duplicate.

import { isDeepStrictEqual } from 'node:util'
import { warn } from '../../base/warnings.js'
import { parseExact } from '../../log/codec/exact-numbers.js'
import { isRawJson } from '../../log/codec/json.js'
import type { NewEvent } from '../../types/index.js'
import type { ImportOrigin } from './event-texts.js'
import { InputError } from './json-text.js'

const REASONS = {
  id: 'a different event of its entity has the same id. Give each event an id of its own, such as the name of its table with the key of its row',
  index:
    'it has neither an id nor a time, and an earlier import had an identical event at the same index. If these are different events, give them ids or times',
}

/** Reports the first skip for each reason. It does so at once, because the import of a live feed never ends. */
export class DoubtfulSkips {
  readonly #reported = new Set<string>()

  add(reason: keyof typeof REASONS, origin: ImportOrigin): void {
    if (this.#reported.has(reason)) return
    this.#reported.add(reason)
    const { line, column } = origin.locate(new InputError('', 0))
    const event = column === 0 ? `event ${line}` : `the event on line ${line}`
    warn(
      'TETRALOG_EVENTS_LEFT_OUT',
      `The import has skipped ${event}, and perhaps others, because ${REASONS[reason]}.`,
    )
  }
}

/** Whether two events say the same. Metadata does not count, because it often differs between deliveries. */
export function isSameEvent(one: NewEvent, other: NewEvent): boolean {
  if (one.fact !== other.fact || !isDeepStrictEqual(one.clock, other.clock)) return false
  return (
    isDeepStrictEqual(one.payload, other.payload) ||
    isDeepStrictEqual(parsed(one.payload), parsed(other.payload))
  )
}

const parsed = (payload: unknown): unknown =>
  isRawJson(payload) ? parseExact(payload.rawJSON) : payload
