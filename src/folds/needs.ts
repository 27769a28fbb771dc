// Tells the writer which events this program's folds and conditions depend on, so that retention rules keep them. Each
// need is sent at its first use, and then once a minute while it is used, in case its record was released or lost. deletion/retention/holds.ts applies the records.

import type { CallDeclaration, Writer } from '../core/calls/writer.js'
import { perStore } from '../core/context.js'
import type { StoreInfo } from '../core/info.js'
import { setTimeout } from '../core/loop/platform.js'
import { within } from '../core/loop/time.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { ShutdownSteps } from '../core/shutdown-steps.js'

type Facts = CheckedFilter['fact']

/**
 * Some events that a program depends on. It has no names, tags or values, because those may be personal, and because a
 * purge leaves nothing else by which a load could tell that it lacks no event.
 */
export interface Need {
  /** What depends on them: a fold over an entity, a fold over a query, or the condition of an append. */
  readonly by: 'stream' | 'query' | 'condition'
  readonly fold?: string | undefined
  /** Set if entities are named in full. It is their prefix, such as `order:`, or '' for any. */
  readonly kind?: string | undefined
  readonly facts?: Facts | undefined
}

export const NOTE_NEED: CallDeclaration<Need, void> = {
  name: 'noteNeed',
  action: 'Recording the events that a fold needs',
  right: 'append',
  writes: 'checkpoint',
}

/** A prefix with digits or other signs is more likely to be somebody's id than a word of the program. */
const KIND = /^[A-Za-z_-]{1,64}:/
/** A fold that is used on more kinds of entity needs all, as when each name begins with a tenant. */
const MAX_KINDS = 32
/** The cache is cleared at this size, in case a program generates its folds. */
const MAX_GROUPS = 4096
const PERIOD_MS = 60_000

interface Context {
  readonly writer: Writer
  readonly info: StoreInfo
  readonly shutdown: ShutdownSteps
}

interface Noted extends Need {
  /** Set until the writer has answered, or has taken too long. */
  pending: Promise<void> | undefined
  /** The period in which it was last sent. */
  period: number
}

const kindOf = (entity: string): string => KIND.exec(entity)?.[0] ?? ''

/** Returns the entity that a pattern names in full, if it does. */
function nameIn(pattern: NonNullable<CheckedFilter['entity']>[number]): string | undefined {
  if (typeof pattern === 'string') return pattern.endsWith('*') ? undefined : pattern
  return 'exact' in pattern ? pattern.exact : undefined
}

const textOf = (fact: NonNullable<Facts>[number] | undefined): string | undefined =>
  typeof fact === 'object' ? `\0${fact.glob}` : fact

const isSame = (ones: Facts, others: Facts): boolean =>
  ones === others ||
  (ones !== undefined &&
    ones.length === others?.length &&
    ones.every((fact, nth) => textOf(fact) === textOf(others[nth])))

/** The methods return a promise while a record is being written. It never rejects, because a read must still answer. */
export class Needs {
  /** The keys of the saved states that projections maintain. A load that starts from one needs no record of its own. */
  readonly projected = new Set<string>()
  /** False while the store's token may only read. */
  mayRecord: () => boolean = () => true
  /** Counts periods, so that a use need not read the clock. The timer refers to nothing else of the store. */
  readonly #period = { count: 0, isTimed: false }
  readonly #context: Context
  /** Grouped by the fold's name or else by the first fact, which takes no allocation to look up. */
  readonly #noted = new Map<string | undefined, Noted[]>()

  constructor(context: Context) {
    this.#context = context
  }

  ofStream(fold: string | undefined, entity: string, facts: Facts): Promise<void> | undefined {
    return this.#note('stream', fold, entity, facts)
  }

  /** `isExempt` is asked before a new need is sent. */
  ofFilters(
    by: 'query' | 'condition',
    fold: string | undefined,
    filters: readonly CheckedFilter[],
    isExempt?: () => Promise<boolean>,
  ): Promise<unknown> | undefined {
    let pending: Promise<unknown> | undefined
    const add = (one: Promise<void> | undefined): void => {
      if (one !== undefined && one !== pending)
        pending = pending ? Promise.all([pending, one]) : one
    }
    for (const { entity, fact } of filters) {
      if (fact?.length === 0) continue
      if (entity === undefined) add(this.#note(by, fold, undefined, fact, isExempt))
      else for (const pattern of entity) add(this.#note(by, fold, nameIn(pattern), fact, isExempt))
    }
    return pending
  }

  /** Makes the next use of each fold record it again, because the writer may no longer have the records. */
  forget(): void {
    this.#noted.clear()
    this.projected.clear()
  }

  #note(
    by: Need['by'],
    fold: string | undefined,
    entity: string | undefined,
    facts: Facts,
    isExempt?: () => Promise<boolean>,
  ): Promise<void> | undefined {
    const key = fold ?? textOf(facts?.[0])
    const group = this.#noted.get(key) ?? []
    let kinds = 0
    for (const one of group) {
      if (one.by !== by || one.fold !== fold || !isSame(one.facts, facts)) continue
      kinds++
      if (one.kind !== undefined && !entity?.startsWith(one.kind)) continue
      if (one.period !== this.#period.count) void this.#send(one, group, isExempt)
      return one.pending
    }
    const kind = entity === undefined ? undefined : kinds < MAX_KINDS ? kindOf(entity) : ''
    const noted: Noted = {
      by,
      fold,
      kind,
      facts: facts && [...facts],
      pending: undefined,
      period: 0,
    }
    if (this.#noted.size >= MAX_GROUPS || group.length >= MAX_GROUPS) this.forget()
    else this.#noted.set(key, group)
    group.push(noted)
    noted.pending = this.#send(noted, group, isExempt)
    return noted.pending
  }

  #send(
    noted: Noted,
    group: Noted[],
    isExempt: (() => Promise<boolean>) | undefined,
  ): Promise<void> | undefined {
    const { writer, info, shutdown } = this.#context
    noted.period = this.#period.count
    if (info.readOnly || !this.mayRecord()) return undefined
    endPeriodLater(this.#period)
    const { by, fold, kind, facts } = noted
    const drop = (): void => void (group.includes(noted) && group.splice(group.indexOf(noted), 1))
    // The call is deferred, because a condition is noted while its append is being packed.
    const sent = Promise.resolve()
      .then(async () =>
        (await isExempt?.()) ? drop() : writer.call(NOTE_NEED, { by, fold, kind, facts }),
      )
      // After an outage, the next use tries again.
      .catch(drop)
    const pending = within(TIMEOUTS.needRecord, sent, undefined).then(() => {
      noted.pending = undefined
      unregister()
    })
    const unregister = shutdown.add('projections', () => pending)
    return pending
  }
}

function endPeriodLater(period: { count: number; isTimed: boolean }): void {
  if (period.isTimed) return
  period.isTimed = true
  setTimeout(() => {
    period.count++
    period.isTimed = false
  }, PERIOD_MS).unref()
}

export const programNeeds = perStore(
  ({ writer, info, shutdown }) => new Needs({ writer, info, shutdown }),
)
