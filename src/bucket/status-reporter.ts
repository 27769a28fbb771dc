// Tracks the uploader's status and the problems of its tasks. If several tasks fail, the most serious is reported.
import type { ErrorData } from '../core/errors/error-data.js'
import { isBucketConflict } from '../core/errors/errors.js'
import type { UploadStatus } from './status.js'

export type UploaderJob = 'round' | 'manifest' | 'lease' | 'garbage' | 'loss'

type Progress = Omit<UploadStatus, 'problem' | 'isBlocked'>
type Report = (status: UploadStatus, blockingProblem: ErrorData | undefined) => void

export class StatusReporter {
  readonly #problems = new Map<UploaderJob, ErrorData>()
  readonly #report: Report
  #progress: Progress

  constructor(progress: Progress, report: Report) {
    this.#progress = progress
    this.#report = report
  }

  get progress(): Progress {
    return this.#progress
  }

  /** The problem that keeps uploads or offloading from working. */
  get blockingProblem(): ErrorData | undefined {
    return [...this.#problems].find(([task]) => task !== 'garbage' && task !== 'loss')?.[1]
  }

  hasFailed(task: UploaderJob): boolean {
    return this.#problems.has(task)
  }

  update(change: Partial<Progress> = {}): void {
    const { blockingProblem } = this
    const problem = blockingProblem ?? this.#problems.get('loss') ?? this.#problems.get('garbage')
    this.#progress = { ...this.#progress, ...change }
    this.#report(
      { ...this.#progress, problem, isBlocked: blockingProblem !== undefined },
      blockingProblem,
    )
  }

  succeeded(task: UploaderJob): void {
    this.#problems.delete(task)
    this.update()
  }

  failed(task: UploaderJob, problem: ErrorData): void {
    // Keep reporting a conflict for as long as it blocks writes.
    if (!isBucketConflict(this.#problems.get(task))) this.#problems.set(task, problem)
    this.update()
  }

  /** Notes that a tenure has begun. `position` is the position of the newest event in the bucket. */
  tookLease(position: number): void {
    this.#problems.clear()
    this.update({ position, hasHeld: true })
  }

  /** Marks everything uploaded so far as confirmed. The change is reported later, with the outcome of the round. */
  confirmedLease(): void {
    this.#progress = { ...this.#progress, confirmed: this.#progress.position }
  }

  lostLease(problem: ErrorData): void {
    this.#problems.clear()
    this.#problems.set('round', problem)
    this.update({ isBehind: true, confirmed: -1 })
  }
}
