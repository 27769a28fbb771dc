// Decides what a store with personal data may keep in the clear: the payloads of which facts, and which
// tags. Everything else is refused, because an erasure would not reach it.

import { memberPath } from '../../core/codec/json.js'
import { describe } from '../../core/errors/describe.js'
import { CodedError, invalidArgument } from '../../core/errors/errors.js'
import { isSystemEvent, REDACTED_TAG } from '../../core/system-events.js'
import { suggest } from '../../core/validate/suggestion.js'
import { ERASURE_TAG, isIndexTag } from '../codec/index-tags.js'
import type { DeclaredFact } from './declarations.js'

/** What a store already had in the clear when it got its declaration. That counts as declared. */
export interface StoredInClear {
  /** The facts with plaintext payloads. */
  readonly facts: readonly string[]
  /** The facts with tags that are personal, or have events that are encrypted or have no payload. */
  readonly tagged: readonly string[]
}

/** An event whose payload is not encrypted. */
interface ClearEvent {
  readonly entity: string
  readonly fact: string
  readonly tags?: unknown
}

/** Whether a list has a name, or a prefix of it with a final `*`. */
export const isListed = (list: readonly string[], name: string): boolean =>
  list.some((one) => (one.endsWith('*') ? name.startsWith(one.slice(0, -1)) : one === name))

export const howToDeclare = (facts: readonly string[]): string =>
  `If it holds personal data, add ${memberPath('encryption.personal', facts.slice(0, 1))} = { subject: 'entity' }. If not, add it to encryption.clear, as in clear: [${facts.map(describe).join(', ')}]`

/** The name of the declaration in the state log. The addon looks for it too, in `first_declaration()`. */
export const DECLARATION = 'personal'

export class ClearData {
  readonly #declared: ReadonlySet<string>
  readonly #prefixes: readonly string[]
  readonly #stored: ReadonlySet<string>
  readonly #tagged: ReadonlySet<string>
  readonly #personal: readonly string[]
  readonly #isLost: boolean

  /** `stored` is 'lost' if the store has lost its declaration, so that any fact may be personal. */
  constructor(
    declared: readonly string[],
    stored: StoredInClear | 'lost',
    personal: Iterable<string>,
  ) {
    this.#isLost = stored === 'lost'
    this.#declared = new Set(declared)
    this.#prefixes = declared.filter((one) => one.endsWith('*'))
    this.#stored = new Set(stored === 'lost' ? [] : stored.facts)
    this.#tagged = new Set(stored === 'lost' ? [] : stored.tagged)
    this.#personal = [...personal]
  }

  /** The facts that are allowed only because the store already had them. */
  get undeclared(): string[] {
    return [...new Set([...this.#stored, ...this.#tagged])].filter(
      (fact) => !this.#isDeclared(fact),
    )
  }

  #isDeclared(fact: string): boolean {
    return this.#declared.has(fact) || isListed(this.#prefixes, fact)
  }

  allows(fact: string): boolean {
    return this.#stored.has(fact) || this.#isDeclared(fact)
  }

  /** Throws unless the payload of an event may be stored in the clear. `argument` is its name in error messages. */
  checkPayload(event: ClearEvent, argument: { readonly argument: string }): void {
    const { fact } = event
    if (this.allows(fact) || isAlwaysClear(event)) return
    if (this.#isLost) throw declarationLost(fact)
    throw invalidArgument(
      `${argument.argument}.fact`,
      `is ${describe(fact)}, whose payload this store with personal data was not told to keep in the clear. ${howToDeclare([fact])}`,
      suggest(fact, [...this.#personal, ...this.#declared]),
    )
  }

  /**
   * Throws if no version of a personal fact's declaration lists one of an event's tags. The message quotes no tag,
   * because it may be personal.
   */
  checkTags(
    fact: string,
    versions: readonly DeclaredFact[],
    tags: unknown,
    argument: { readonly argument: string },
  ): void {
    if (!Array.isArray(tags)) return
    const isAllowed = (tag: string) =>
      versions.some(({ clearTags }) =>
        clearTags === undefined ? this.#tagged.has(fact) : isListed(clearTags, tag),
      )
    const nth = tags.findIndex((tag) => typeof tag === 'string' && isOwnTag(tag) && !isAllowed(tag))
    if (nth < 0) return
    throw invalidArgument(
      `${argument.argument}.tags[${nth}]`,
      `${TAG_SURVIVES} If not, list it or its prefix in ${memberPath('encryption.personal', [fact])}, as in clearTags: ['order:*']`,
    )
  }

  /** Like `checkTags()`, for an event whose fact is not personal. Those of a clear fact are not checked. */
  checkUndeclaredTags(event: ClearEvent, argument: { readonly argument: string }): void {
    const { fact, tags } = event
    if (!Array.isArray(tags) || this.allows(fact) || this.#tagged.has(fact)) return
    const nth = tags.findIndex((tag) => typeof tag === 'string' && isOwnTag(tag))
    if (nth < 0 || isAlwaysClear(event)) return
    if (this.#isLost) throw declarationLost(fact)
    throw invalidArgument(
      `${argument.argument}.tags[${nth}]`,
      `${TAG_SURVIVES} If not, declare the fact with its subject and its tags, as in ${memberPath('encryption.personal', [fact])} = { subject: 'entity', clearTags: ['order:*'] }. If the fact has nothing personal, add it to encryption.clear, as in clear: [${describe(fact)}]`,
    )
  }
}

const TAG_SURVIVES =
  'would survive an erasure, because tags are never encrypted. If it is personal, put it in a searchable field of the payload.'

/** Whether a tag comes from the program, and not from the store. */
export const isOwnTag = (tag: string): boolean =>
  !isIndexTag(tag) && tag !== ERASURE_TAG && tag !== REDACTED_TAG

/** The store's own events need no declaration. Nor does the record of an erasure, whose purpose is to outlast it. */
export const isAlwaysClear = ({ entity, fact, tags }: ClearEvent): boolean =>
  isSystemEvent(entity, fact) || (Array.isArray(tags) && tags.includes(ERASURE_TAG))

function declarationLost(fact: string): Error {
  const message = `The store has encrypted events, and may have lost its declaration of personal data with the state log, so it cannot tell whether ${describe(fact)} events may be stored in the clear: open it once with encryption.personal, even if that is {}.`
  const fields = { code: 'ERR_STATE_LOST', message, written: false, retryable: false } as const
  return new CodedError(fields, { lost: DECLARATION })
}
