// A read model that runs, as the writer knows it. It may run in another process, so it is asked for all that changes.

import { aborted } from '../../base/loop/abort.js'
import { within } from '../../base/loop/time.js'
import { type CheckedFilter, checkFilters } from '../../log/read/filter.js'
import type { StateKey } from '../../log/state/saved-states.js'
import type { Call } from '../../log/writer.js'
import type { ModelDescription } from './calls.js'
import type { FoldContext } from './context.js'

/** The writer waits this long for an answer. A rule then spares the events until the next time. */
const SOON_MS = 5000

export type ModelRequest =
  | { readonly to: 'tell' }
  /** Passes the deletions so far, before a compaction removes the events by which that could be determined. */
  | { readonly to: 'renew' }
  /** Applies everything up to a position, and with `keep` saves the state too. */
  | { readonly to: 'reach' | 'keep'; readonly position: number }
  /** The same as `reach`, before a node applies another one's rule. One that has not begun begins after that. */
  | { readonly to: 'pass'; readonly position: number }
  /** Says that it was too slow for that, so that its state may lack events. */
  | { readonly to: 'lack' }

export interface ModelReply {
  /** Everything that matches up to here is in the state. */
  readonly position: number
  /** Whether it has gone on from its saved state, if there was one. */
  readonly hasBegun: boolean
  /** Why it has not done what was asked; '' if that will pass. */
  readonly why?: string | undefined
}

export class RunningModel {
  readonly key: StateKey | undefined
  readonly filters: readonly CheckedFilter[]
  /** What it has said last. */
  position = -1
  hasBegun = false
  readonly #call: Call<ModelRequest, ModelReply>

  constructor({ key, filters }: ModelDescription, call: Call<ModelRequest, ModelReply>) {
    this.key = key
    this.filters = checkFilters(filters, 'over')
    this.#call = call
  }

  /** Says why the model has not done what was asked; '' if that will pass. */
  async ask(request: ModelRequest): Promise<string | undefined> {
    const answer = await within(SOON_MS, this.#call.ask?.(request), undefined).catch(
      () => undefined,
    )
    if (answer === undefined) return ''
    this.position = answer.position
    this.hasBegun = answer.hasBegun
    return answer.why
  }
}

/** Lets rules know of a read model until the call is stopped. A reason that is text says what has broken it. */
export async function runModel(
  { models }: FoldContext,
  described: ModelDescription,
  call: Call<ModelRequest, ModelReply>,
): Promise<void> {
  const unregister = models.add(new RunningModel(described, call))
  await aborted(call.signal)
  const reason: unknown = call.signal?.reason
  unregister(typeof reason === 'string' ? reason : undefined)
}
