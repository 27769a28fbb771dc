// Detects events that lack a field that their fact's schema requires, such as events that another release of the
// program wrote. Payloads are decoded lazily, so the check is attached to an event, and runs when its payload is first
// read.

import { hasCode, missingField, type TetralogError } from '../../base/errors.js'
import { isFirstWarning, warn } from '../../base/warnings.js'
import type { RecordedEvent } from '../../types/index.js'
import { type JsonSchema, type MemberSearch, memberSearchOf } from '../codec/required-members.js'
import { checkOnRead, PayloadCheck } from './event.js'

export class RequiredFields {
  /** Whether a missing field is an error. Otherwise it causes a warning. */
  readonly fails: boolean
  readonly check = new PayloadCheck((event, payload) => this.#examine(event, payload))
  /** The search for missing fields, by fact. It is undefined until its first use, and null if nothing is required. */
  readonly #searches = new Map<string, MemberSearch | null | undefined>()
  readonly #schemaOf: (fact: string) => JsonSchema | undefined

  constructor(
    facts: readonly string[],
    schemaOf: (fact: string) => JsonSchema | undefined,
    fails: boolean,
  ) {
    this.fails = fails
    this.#schemaOf = schemaOf
    for (const fact of facts) this.#searches.set(fact, undefined)
  }

  /** Returns the path of a required field that a payload lacks. */
  missingIn(fact: string, payload: unknown): string | undefined {
    return this.#searchOf(fact)?.(payload)
  }

  /**
   * Checks an event before it is passed to code with side effects, and throws ERR_MISSING_FIELD immediately. A lazy
   * check could interrupt that code halfway, or be mistaken for a failure of its own work. The event caches the decoded
   * payload.
   */
  admit(event: RecordedEvent): void {
    checkOnRead(event, this.check)
    if (!this.fails || this.#searchOf(event.fact) === null) return
    try {
      void event.payload
    } catch (error) {
      // Other errors concern only code that reads the payload, and are thrown again then.
      if (hasCode(error, 'ERR_MISSING_FIELD')) throw error
    }
  }

  #searchOf(fact: string): MemberSearch | null {
    const known = this.#searches.get(fact)
    if (known !== undefined || !this.#searches.has(fact)) return known ?? null
    const schema = this.#schemaOf(fact)
    const search = (schema && memberSearchOf(schema)) ?? null
    this.#searches.set(fact, search)
    return search
  }

  #examine(event: RecordedEvent, payload: unknown): TetralogError | undefined {
    const { fact } = event
    const path = this.missingIn(fact, payload)
    if (path === undefined || event.redacted || event.erased) return undefined
    if (this.fails) return missingField(event, `payload${path}`)
    if (isFirstWarning('missing field', fact)) {
      warn(
        'TETRALOG_MISSING_FIELD',
        `${missingField(event, `payload${path}`).message} It is used anyway, which onMissingField: 'fail' prevents.`,
      )
    }
    return undefined
  }
}
