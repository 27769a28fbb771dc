// The writer's handle on a running projection. The projection may be in another process, so the writer learns its
// progress by sending requests.

import type { Call } from '../../core/calls/writer.js'
import { now } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { checkStoredFilters } from '../../core/read/filter.js'
import type { ProjectionDescription, ProjectionReply, ProjectionRequest } from '../calls.js'
import type { StateKey } from '../snapshots/saved-states.js'
import { type RequestOutcome, TRY_LATER } from './request-outcome.js'

export class RunningProjection {
  readonly key: StateKey | undefined
  readonly filters: readonly CheckedFilter[]
  readonly partial: boolean
  /** The position that the projection reported in its last reply. */
  position = -1
  hasBegun = false
  /** Whether it has put off the requests of retention rules for a long time. */
  keepsPuttingOff = false
  #putsOffSince: number | undefined
  readonly #call: Call<ProjectionRequest, ProjectionReply>

  constructor(
    { key, filters, partial }: ProjectionDescription,
    call: Call<ProjectionRequest, ProjectionReply>,
  ) {
    this.key = key
    this.filters = checkStoredFilters(filters, 'over')
    this.partial = partial
    this.#call = call
  }

  /** Sends a request. It never rejects: without a reply in time, the outcome is `tryLater`. */
  async ask(request: ProjectionRequest): Promise<RequestOutcome> {
    const asked = within(TIMEOUTS.projectionReply, this.#call.ask?.(request), undefined)
    const answer = await asked.catch(() => undefined)
    if (request.to === 'keep') this.#noteOutcome(answer?.outcome ?? TRY_LATER)
    if (answer === undefined) return TRY_LATER
    this.position = answer.position
    this.hasBegun = answer.hasBegun
    return answer.outcome
  }

  #noteOutcome({ kind }: RequestOutcome): void {
    const since = kind === 'tryLater' ? (this.#putsOffSince ?? now()) : undefined
    this.#putsOffSince = since
    this.keepsPuttingOff = since !== undefined && now() - since >= TIMEOUTS.projectionCatchUp
  }
}
