// Tells the writer which events this program's folds and conditions depend on, so that retention rules keep them. Each
// need is sent once. features/deletion/holds.ts applies the records.

import { hasCode } from '../base/errors.js'
import { within } from '../base/loop/time.js'
import { TIMEOUTS } from '../base/timeouts.js'
import type { StoreContext } from './context.js'
import type { CheckedFilter } from './read/checked-filter.js'
import type { CallDeclaration } from './writer.js'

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

interface Noted extends Need {
  /** Set until the writer has answered, or has taken too long. */
  pending: Promise<void> | undefined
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
  readonly #context: Pick<StoreContext, 'writer' | 'info' | 'shutdown'>
  /** Grouped by the fold's name or else by the first fact, which takes no allocation to look up. */
  readonly #noted = new Map<string | undefined, Noted[]>()

  constructor(context: Pick<StoreContext, 'writer' | 'info' | 'shutdown'>) {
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
      if (one.kind === undefined || entity?.startsWith(one.kind)) return one.pending
      kinds++
    }
    const kind = entity === undefined ? undefined : kinds < MAX_KINDS ? kindOf(entity) : ''
    const need = { by, fold, kind, facts: facts && [...facts] }
    const noted: Noted = { ...need, pending: undefined }
    if (this.#noted.size >= MAX_GROUPS || group.length >= MAX_GROUPS) this.forget()
    else this.#noted.set(key, group)
    group.push(noted)
    const { writer, info, shutdown } = this.#context
    if (info.readOnly) return undefined
    const drop = (): void => void group.splice(group.indexOf(noted), 1)
    // The call is deferred, because a condition is noted while its append is being packed.
    const sent = Promise.resolve()
      .then(async () => ((await isExempt?.()) ? drop() : writer.call(NOTE_NEED, need)))
      // After an outage, the next use tries again.
      .catch((error: unknown) => hasCode(error, 'ERR_FORBIDDEN') || drop())
    const pending = within(TIMEOUTS.needRecord, sent, undefined).then(() => {
      noted.pending = undefined
      unregister()
    })
    const unregister = shutdown.add('projections', () => pending)
    noted.pending = pending
    return pending
  }
}
