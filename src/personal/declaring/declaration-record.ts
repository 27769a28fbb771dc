// The writer's side of the declaration of personal data. Its history is one value in the state log, so backups and
// nodes have it too. A *check* reads stored events to find out whether any has encrypted a field that is in `except`.

import { appendAsWriter } from '../../core/append/own-append.js'
import type { Effect, FencingToken, NewValue } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import { describe } from '../../core/errors/describe.js'
import {
  hasCode,
  invalidArgument,
  isOutdatedDecision,
  isStateLost,
  limitExceeded,
} from '../../core/errors/errors.js'
import { Mutex } from '../../core/loop/mutex.js'
import { clearInterval, setInterval, type Weak } from '../../core/loop/platform.js'
import { Task } from '../../core/loop/task.js'
import { checkRecord, NO_CONVERSIONS, withProgram } from '../../core/read/conversion-record.js'
import { checkStrings } from '../../core/read/filter.js'
import { LogQuery } from '../../core/read/query.js'
import type { StateLog } from '../../core/state/state-log.js'
import { suggest } from '../../core/validate/suggestion.js'
import { wellFormed } from '../../core/validate/text.js'
import { deletionReading } from '../../deletion/deletions.js'
import { knownDeclarations } from '../hook.js'
import { DECLARATION } from '../read/clear-data.js'
import {
  type ClearFields,
  DeclarationHistory,
  type FactField,
  LOST_HISTORY,
} from '../read/declaration-history.js'
import { checkClearFacts, checkDeclarations } from '../read/declarations.js'
import { ARGUMENT, type DeclareRequest } from './calls.js'
import { EncryptedRangesRecord } from './encrypted-ranges.js'
import { newlyClear } from './loosening.js'
import { mayHaveLostDeclaration } from './lost-declaration.js'
import { findStoredInClear } from './stored-in-clear.js'
import { checkFirstEncrypted } from './tightening.js'
import { Undeletions } from './undeletions.js'

/** Every client receives the history when it connects. */
const MAX_BYTES = 1 << 20
const RELOAD_MS = 100
const WATCH_MS = 1000

/**
 * Returns the stored history as JSON, or '' if there is none. A damaged history counts as none, because the store must
 * still open. See `lost-declaration.ts`.
 */
export async function readDeclaration(state: StateLog): Promise<string> {
  const bytes = await state.get('node', DECLARATION).catch((error: unknown) => {
    if (!isStateLost(error) && !hasCode(error, 'ERR_CORRUPT')) throw error
  })
  return Buffer.from(bytes ?? []).toString()
}

/** No writer tells a read-only store that the history has changed. The timer keeps neither it nor the process alive. */
export function watchDeclaration(weak: Weak<WriterContext>): void {
  const timer = setInterval(() => {
    const context = weak.deref()
    if (context === undefined || context.session.closed) clearInterval(timer)
    else
      declarationRecord(context)
        .reload()
        .catch(() => {})
  }, WATCH_MS).unref()
}

export class DeclarationRecord {
  readonly ranges: EncryptedRangesRecord
  readonly undeletions: Undeletions
  readonly #context: () => WriterContext
  /** Changes and reloads have separate mutexes, because a node reloads the history while it applies its own change. */
  readonly #changing = new Mutex()
  readonly #loading = new Mutex()

  constructor(context: () => WriterContext) {
    this.#context = context
    this.ranges = new EncryptedRangesRecord(context)
    this.undeletions = new Undeletions(context, (outdated) => this.declare({ facts: {}, outdated }))
  }

  get #history(): DeclarationHistory {
    return knownDeclarations(this.#context().queue).history
  }

  /** Call this before the first append. */
  async open(): Promise<void> {
    await this.reload()
    this.#noteEnforced()
    if (this.#context().info.readOnly) this.#reloadWhileUnchecked()
  }

  /** Call this when a writer has opened its directory, before it accepts appends. */
  async recover(): Promise<void> {
    await this.undeletions.recover()
    const context = this.#context()
    if (this.#history.text !== '') await this.#recordStored()
    else if (await mayHaveLostDeclaration(context)) this.#publish(LOST_HISTORY)
  }

  /** Adds what is stored in the clear to the history of an earlier release. It resolves after the first attempt. */
  async #recordStored(): Promise<void> {
    const lacksStored = () => this.#history.inForce.size > 0 && this.#history.stored === undefined
    if (!lacksStored()) return
    const { session } = this.#context()
    const text =
      'The store has not recorded which facts it has in the clear, so it accepts undeclared ones. It will try again:'
    const task = new Task({
      keeps: 'nothing',
      backoff: [1000, 30_000],
      waiting: { text },
      listedIn: session.health.conditions,
    })
    const record = async (): Promise<number> => {
      if (session.closed || !lacksStored()) task.stop()
      else
        await this.declare({
          facts: {},
          stored: await findStoredInClear(this.#context(), this.#history),
        })
      return Number.POSITIVE_INFINITY
    }
    await record().catch((error: unknown) => void task.run(record, task.failed(error)))
  }

  /** No writer tells a read-only store that a check has ended, and its filters wait for that. */
  #reloadWhileUnchecked(): void {
    const { session, queue } = this.#context()
    const task = new Task({
      keeps: 'nothing',
      backoff: [RELOAD_MS, 30_000],
      ignoresWakeUpsInBackoff: true,
    })
    knownDeclarations(queue).watch(() => task.wake())
    void task.run(async () => {
      if (session.closed || this.#history.unchecked.length === 0) return Number.POSITIVE_INFINITY
      await this.reload()
      return RELOAD_MS
    })
  }

  /** Passes the stored history to this thread's appends and reads, to the other threads, and to all clients. */
  reload(): Promise<void> {
    return this.#loading.run(async () => {
      const text = await readDeclaration(this.#context().state)
      // A history never becomes empty, except through damage.
      if (text === this.#history.text || text === '') return
      this.#publish(text)
      for (const fact of this.ranges.enforcedAfter.keys())
        if (!this.#history.inForce.has(fact)) this.ranges.enforcedAfter.delete(fact)
    })
  }

  #publish(text: string): void {
    const { addon, queue } = this.#context()
    addon.setDeclaration(text, new DeclarationHistory(text).revision)
    knownDeclarations(queue).setHistory(text)
  }

  async declare(request: DeclareRequest): Promise<void> {
    const { facts: given, clearFacts, stored: found, checkEpoch, ...others } = request
    const { undeclared = [], isSurvey, awaitsAppends, ...findings } = others
    if (!Array.isArray(undeclared)) throw invalidArgument('undeclared', 'must be an array')
    const envelopes = undeclared.map(
      (one): ClearFields => [
        wellFormed(one?.[0], 'undeclared'),
        checkStrings(one[1], 'undeclared'),
      ],
    )
    for (const kind of ['encrypted', 'clear', 'unchecked', 'tracked', 'outdated'] as const) {
      const fields = findings[kind] ?? []
      if (!Array.isArray(fields)) throw invalidArgument(kind, 'must be an array')
      for (const one of fields) checkStrings(one, kind)
    }
    const [facts, context] = [checkDeclarations(given, ARGUMENT), this.#context()]
    const clear = checkClearFacts(clearFacts, 'clearFacts', facts)
    const stored = found && {
      facts: checkStrings(found.facts, 'stored'),
      tagged: checkStrings(found.tagged, 'stored'),
    }
    await this.#change(
      (history) => {
        const next = history
          .declaring(facts)
          .withClear(clear, stored)
          .withUndeclared(envelopes, isSurvey === true)
          .withFindings(checkEpoch === history.checkEpoch ? findings : { ...findings, clear: [] })
        // Other processes may have encrypted these fields until this very commit.
        return next.withFindings({ outdated: newlyClear(history, next, facts) })
      },
      (values, fencingTokens) => context.state.commit(values, fencingTokens),
    )
    // The commit of a node follows all such appends in the journal.
    if (context.info.isNode) return
    if (awaitsAppends === true) await appendAsWriter(context, [])
    const enforcing = this.#enforceAfterPending().catch(() => {})
    // Wait only if no appends are queued. They may be held up by a long call, or be waiting for this very call.
    if (facts.size > 0 && context.queue.size === 0) await enforcing
  }

  /** Records that an append is about to encrypt a field which a newer version has removed from `except`. */
  async recordFirstEncryption(given: FactField): Promise<void> {
    if (!Array.isArray(given)) throw invalidArgument('field', 'must be an array')
    const [fact = '', field = ''] = checkStrings(given, 'field')
    await this.reload()
    if (!this.#history.mayTrack(fact, field)) return
    if (this.#history.versionsOf(fact).at(-1)?.except.includes(field))
      throw invalidArgument(ARGUMENT, `encrypts '${field}', which a newer declaration leaves clear`)
    await checkFirstEncrypted(this.#context(), [fact, field])
    await this.declare({ facts: {}, encrypted: [[fact, field]] })
  }

  recordConversions(given: unknown): Promise<void> {
    const own = checkRecord(given)
    return this.#change(
      (history) => history.withConversions(withProgram(history.conversions, own)),
      (values, fencingTokens) => this.#context().state.commit(values, fencingTokens),
    )
  }

  forgetConversions(effect: Effect): Promise<void> {
    return this.#change(
      (history) => history.withConversions(NO_CONVERSIONS),
      (values, fencingTokens) => effect.commit(values, undefined, fencingTokens),
    )
  }

  async stopEncrypting(fact: string, effect: Effect): Promise<void> {
    const isKnown = ({ facts, undeclared }: DeclarationHistory) =>
      facts.includes(fact) || undeclared.has(fact)
    const hasEnvelopes = !isKnown(this.#history) || (await this.#hasEnvelopes(fact))
    const ending = (history: DeclarationHistory): DeclarationHistory => {
      if (isKnown(history)) return history.ending(fact, hasEnvelopes)
      const problem = `is ${describe(fact)}, which was never declared as personal`
      throw invalidArgument('fact', problem, suggest(fact, history.facts))
    }
    return this.#change(ending, (values, fencingTokens) =>
      effect.commit(values, undefined, fencingTokens),
    )
  }

  /**
   * Whether any event of a fact may be encrypted. The deletions are checked both before and after the events are read,
   * because a deletion may be made or undone during the read.
   */
  async #hasEnvelopes(fact: string): Promise<boolean> {
    if (await this.#mayUndelete()) return true
    const window = { backwards: true, decrypt: false }
    const events = new LogQuery(this.#context().session, [{ fact: [fact] }], window)
    for await (const { subject } of events) if (subject !== undefined) return true
    return this.#mayUndelete()
  }

  /** Whether `undelete()` could bring back any events. Deleted events cannot be read, so they count as encrypted. */
  async #mayUndelete(): Promise<boolean> {
    for await (const { kind, compacted } of deletionReading(this.#context()))
      if (kind !== 'retention' && !compacted) return true
    return false
  }

  #change(
    next: (history: DeclarationHistory) => DeclarationHistory,
    commit: (values: NewValue[], fencingTokens: FencingToken[]) => Promise<void>,
  ): Promise<void> {
    const own = { kind: 'node', name: DECLARATION } as const
    return this.#changing.run(async () => {
      for (await this.reload(); ;) {
        const { text } = this.#history
        const value = Buffer.from(next(this.#history).text)
        if (value.length > MAX_BYTES)
          throw limitExceeded(ARGUMENT, 'bytes', MAX_BYTES, value.length)
        try {
          const present = text === '' ? undefined : Buffer.from(text)
          await commit(value.toString() === text ? [] : [{ ...own, value, dependsOn: -1 }], [
            { ...own, value: present },
          ])
          return await this.reload()
        } catch (error) {
          if (!isOutdatedDecision(error)) throw error
          await this.reload()
          // Retry only if the commit failed because another node changed the history first.
          if (this.#history.text === text) throw error
        }
      }
    })
  }

  /**
   * Waits for the appends that were checked against the earlier declaration, and then notes the position from which the
   * new declaration is enforced.
   */
  async #enforceAfterPending(): Promise<void> {
    const [context, history] = [this.#context(), this.#history]
    await context.queue.settledBefore(context.queue.sequence)
    await appendAsWriter(context, [])
    if (history === this.#history) this.#noteEnforced()
  }

  /**
   * Notes the position after which this writer refuses plaintext, for each fact that has none yet. A node or a
   * read-only store does not check every append, so it notes nothing.
   */
  #noteEnforced(): void {
    const [{ info, addon }, { enforcedAfter }] = [this.#context(), this.ranges]
    for (const fact of this.#history.inForce.keys())
      if (!info.isNode && !info.readOnly && !enforcedAfter.has(fact))
        enforcedAfter.set(fact, addon.newest())
  }
}

export const declarationRecord = perStore(
  (context: WriterContext) => new DeclarationRecord(() => context),
)
