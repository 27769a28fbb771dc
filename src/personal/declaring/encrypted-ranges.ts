// The writer's record of where a personal fact has no plaintext, so that `erase()` need not read those ranges.
//
// The position of a declaration cannot tell that, because a lagging node or a release before 0.3.0 may have stored plaintext
// after it. So a range is recorded only if this writer has checked every append in it, or an erasure has read it.

import { isDeepStrictEqual } from 'node:util'
import type { WriterContext } from '../../core/context.js'
import { Mutex } from '../../core/loop/mutex.js'
import { checkStrings } from '../../core/read/filter.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import { integer } from '../../core/validate/options.js'
import { knownDeclarations } from '../hook.js'
import { clearNames, type DeclaredFact } from '../read/declarations.js'
import type { EncryptedRanges, Protection } from './calls.js'
import { longest, type PositionRange, union } from './ranges.js'

const PREFIX = 'encrypted/'
export const MAX_RANGES = 64

interface StoredRanges extends EncryptedRanges {
  /** The ranges that satisfy `includesCopies`. */
  readonly withoutCopies?: readonly PositionRange[]
}

export const protectionOf = (fact: string, declared: DeclaredFact): Protection => ({
  fact,
  subject: declared.subject,
  clear: clearNames(declared),
})

const satisfies = (one: Protection, wanted: Protection): boolean =>
  isDeepStrictEqual(one.subject, wanted.subject) &&
  one.clear.every((name) => wanted.clear.includes(name))

export class EncryptedRangesRecord {
  /** For each fact, the position after which this writer has refused plaintext. */
  readonly enforcedAfter = new Map<string, number>()
  readonly #context: () => WriterContext
  readonly #mutex = new Mutex()

  constructor(context: () => WriterContext) {
    this.#context = context
  }

  async read(protection: Protection): Promise<readonly PositionRange[]> {
    // Without the record, an erasure only has more to read.
    const bytes = await this.#context()
      .addon.stateGet('node', PREFIX + protection.fact)
      .catch(() => null)
    const stored = bytes && (decodeRecord(bytes) as StoredRanges)
    const { ranges = [], withoutCopies = [] } =
      stored && satisfies(stored, protection) ? stored : {}
    return union([
      ...(protection.includesCopies ? withoutCopies : ranges),
      ...this.#enforced(protection),
    ])
  }

  /**
   * Returns the range in which this writer has enforced a protection on all appends, if there is such a range. A
   * process may follow any version of the declaration, so every version has to satisfy the protection.
   */
  #enforced(protection: Protection): PositionRange[] {
    const [{ fact }, { queue, addon }] = [protection, this.#context()]
    const { history, own, hasCopiedEnvelopes } = knownDeclarations(queue)
    const newest = addon.newest()
    if (hasCopiedEnvelopes || addon.hasUnverified()) return []
    const after = this.enforcedAfter.get(fact)
    const isStrict = [...history.versionsOf(fact), own.get(fact)].every(
      (one) => one === undefined || satisfies(protectionOf(fact, one), protection),
    )
    return after !== undefined && isStrict ? union([[after, newest]]) : []
  }

  async add({ fact, subject, clear, ranges, includesCopies }: EncryptedRanges): Promise<void> {
    const { addon, queue } = this.#context()
    if (!knownDeclarations(queue).history.inForce.has(fact)) return
    const position = (value: number) => integer(value, 'ranges', -1, addon.newest())
    const protection = {
      fact,
      subject: checkStrings(subject, 'subject'),
      clear: checkStrings(clear, 'clear'),
    }
    const checked = ranges
      .slice(0, MAX_RANGES)
      .map(([after, asOf]): PositionRange => [position(after), position(asOf)])
    await this.#mutex.run(() => this.#save(protection, checked, includesCopies ? checked : []))
  }

  async #save(
    protection: Protection,
    found: readonly PositionRange[] = [],
    foundWithoutCopies: readonly PositionRange[] = [],
  ): Promise<void> {
    const extend = async (includesCopies: boolean, more: readonly PositionRange[]) =>
      longest(union([...(await this.read({ ...protection, includesCopies })), ...more]), MAX_RANGES)
    const withoutCopies = await extend(true, foundWithoutCopies)
    const ranges = await extend(false, [...found, ...withoutCopies])
    await this.#context().state.setAccepted({
      kind: 'node',
      name: PREFIX + protection.fact,
      value: encodeRecord({ ...protection, ranges, withoutCopies } satisfies StoredRanges),
      dependsOn: union([...ranges, ...withoutCopies]).at(-1)?.[1] ?? -1,
    })
  }

  /**
   * Saves the ranges that this writer has enforced. If that fails, or after a crash, the next erasure has to read the
   * events in those ranges once.
   */
  async close(): Promise<void> {
    const { inForce } = knownDeclarations(this.#context().queue).history
    await Promise.allSettled(
      Array.from(inForce, async ([fact, declared]) => {
        const protection = protectionOf(fact, declared)
        if (this.#enforced(protection).length > 0) await this.#save(protection)
      }),
    )
  }
}
