// Keeps events that lack a field of their fact's schema from folds and handlers, such as events that another release of
// the program wrote. Payloads are decoded lazily, so the check is attached to an event, and runs when its payload is
// first read.

import { memberPath } from '../../core/codec/json.js'
import { hasCode, missingField, uncheckedFields } from '../../core/errors/errors.js'
import { checkOnRead, PayloadCheck } from '../../core/read/event.js'
import type { RecordedEvent } from '../../types/index.js'
import { type Absence, absentMember } from './absent-members.js'
import { CheckFailure, type Validator } from './validators.js'

export class RequiredFields {
  readonly check = new PayloadCheck((event, payload) => this.examine(event, payload))
  readonly #validators: ReadonlyMap<string, Validator>

  constructor(validators: ReadonlyMap<string, Validator>) {
    this.#validators = validators
  }

  /** Returns the keys of a field that a payload lacks, or the failure of a schema that cannot tell. */
  missingIn(fact: string, payload: unknown): Absence {
    const validator = this.#validators.get(fact)
    return validator && absentMember(validator, payload)
  }

  /**
   * Checks an event before it is passed to code with side effects, and throws ERR_MISSING_FIELD immediately. A lazy
   * check could interrupt that code halfway, or be mistaken for a failure of its own work. The event caches the decoded
   * payload.
   */
  admit(event: RecordedEvent): void {
    if (!this.#validators.has(event.fact)) return
    checkOnRead(event, this.check)
    try {
      void event.payload
    } catch (error) {
      // Other errors concern only code that reads the payload, and are thrown again then.
      if (hasCode(error, 'ERR_MISSING_FIELD')) throw error
    }
  }

  /** Returns the error that keeps an event from its reader, if there is one. */
  examine(event: RecordedEvent, payload: unknown): Error | undefined {
    let keys: Absence
    try {
      keys = this.missingIn(event.fact, payload)
    } catch (unusable) {
      return unusable as Error
    }
    if (keys === undefined || event.redacted || event.erased) return undefined
    const isPersonal = event.subject !== undefined
    if (keys instanceof CheckFailure)
      return uncheckedFields(event, isPersonal ? undefined : keys.cause)
    const steps = keys.map((key, nth) => stepOf(key, nth === keys.length - 1, isPersonal))
    const [first] = steps
    const member = first === '.*' ? undefined : keys[0]
    return missingField(event, `payload${steps.join('')}`, member, keys.length === 1)
  }
}

const NAME = /^[A-Za-z_$][A-Za-z_$\d]{0,31}$/

/** The last key comes from the schema. The others may be the keys of a record, which are data and must not be logged. */
function stepOf(key: PropertyKey, isLast: boolean, isPersonal: boolean): string {
  if (typeof key === 'number' && !isLast) return '[]'
  return isLast || (!isPersonal && NAME.test(String(key))) ? memberPath('', [key]) : '.*'
}
