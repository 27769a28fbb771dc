// Decides whether a saved state is what the running fold would compute. snapshots/finding.ts looks for another if it may not be.

import type { StoreContext } from '../core/context.js'
import type { EventType, Fold } from '../types/index.js'
import { DEFAULT_REVISION, differenceOf, fingerprintOf } from './fingerprint.js'
import type { FoldInput } from './input.js'
import { type ComparedState, mayBeOfOtherFold } from './shared-names.js'
import { isProvisional, type SavedState } from './snapshots/saved-states.js'

export type JudgedState = ComparedState & Pick<SavedState, 'revision' | 'facts'>

/**
 * A `doubtful` state is used only if it cannot be rebuilt. `evidence` is set if it is known to come from other code, and
 * continues "… may be wrong, because".
 */
export type Verdict =
  | { readonly is: 'trusted' | 'useless' }
  | { readonly is: 'doubtful'; readonly evidence: string | undefined }

const TRUSTED: Verdict = { is: 'trusted' }
const USELESS: Verdict = { is: 'useless' }
const doubtful = (evidence?: string): Verdict => ({ is: 'doubtful', evidence })

/** Whether this same fold object produced the state in this process, so that it needs no further checks. */
export function isOwn<S, E extends EventType>(
  { session }: StoreContext,
  fold: Fold<S, E>,
  { facts }: FoldInput<E>,
  saved: Pick<SavedState, 'facts' | 'madeBy'>,
): boolean {
  return saved.facts === facts && saved.madeBy === fingerprintOf(fold, session)
}

export async function verdictOn<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  saved: JudgedState,
  signal: AbortSignal | undefined,
): Promise<Verdict> {
  const { revision, facts, madeBy } = saved
  const current = fold.revision ?? DEFAULT_REVISION
  if (revision > current || (revision < current && fold.upgrade === undefined)) return USELESS
  if (madeBy === 'program') return TRUSTED
  const own = fingerprintOf(fold, context.session)
  const isPromised = !own.isProvisional && !isProvisional(saved)
  if (revision < current) return isPromised ? TRUSTED : doubtful()

  const hasFact = (fact: string): boolean => facts === undefined || facts.includes(fact)
  const hasAll = input.facts === undefined ? facts === undefined : input.facts.every(hasFact)
  if (!hasAll) return USELESS
  const hasMore = facts?.length !== input.facts?.length
  const evidence =
    differenceOf(madeBy, own) ??
    (hasMore ? 'the fold listed other facts when it was saved' : undefined)
  if (evidence !== undefined) return doubtful(evidence)
  if (madeBy?.maker === own.maker) return TRUSTED
  if (!isPromised || madeBy?.source !== own.source) return doubtful()
  return (await mayBeOfOtherFold(context, fold, input, saved, signal))
    ? doubtful('different folds have this name')
    : TRUSTED
}
