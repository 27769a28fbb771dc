// Runs the work that must finish before the log closes, in stages. Reads and subscriptions need no step: closing just
// ends them.

import { closed } from './errors/errors.js'

/**
 * The stages, in order. Servers first let their clients' calls finish. Consumers and imports may append until they have
 * stopped, and commands that are being stored receive their results. Projections then apply all of those events and
 * save their states. Finally, a node tells the others that it is leaving.
 */
const STAGES = ['servers', 'consumers', 'commands', 'projections', 'node'] as const
export type Stage = (typeof STAGES)[number]

/** The calls that a stage has to wait for. */
interface Running {
  count: number
  readonly end: () => void
}

export class ShutdownSteps {
  readonly #running = new Map<Stage, Running>()
  readonly #byStage = new Map<Stage, Set<() => Promise<void>>>()
  /**
   * A final step that runs while the store's lock is still held. Unlike the stages, it does not delay refusing new
   * calls.
   */
  last: (() => Promise<void>) | undefined
  /** Releases resources that the writer needed until it was closed. */
  onClosed: (() => void) | undefined
  /** The steps that follow closing, in order, even if that has failed. */
  readonly afterwards: (() => Promise<void>)[] = []
  #isClosing = false
  #startedStages = 0

  /** Whether the store has begun to close. No new steps should be added then. */
  get isClosing(): boolean {
    return this.#isClosing
  }

  /** Whether a stage has started, after which steps added to it would not run. */
  hasReached(stage: Stage): boolean {
    return this.#startedStages > STAGES.indexOf(stage)
  }

  /** Registers a function to run when the store closes. Returns a function that unregisters it. */
  add(stage: Stage, close: () => Promise<void>): () => void {
    const steps = this.#byStage.getOrInsertComputed(stage, () => new Set())
    steps.add(close)
    return () => {
      steps.delete(close)
    }
  }

  /**
   * Makes a stage wait until the returned function has been called once. Throws ERR_CLOSED if the stage has already
   * started. Overlapping calls share one step.
   */
  begin(stage: Stage): () => void {
    if (this.hasReached(stage)) throw closed()
    const running = this.#running.get(stage) ?? this.#newRunning(stage)
    running.count++
    return running.end
  }

  #newRunning(stage: Stage): Running {
    let onEnd: (() => void) | undefined
    const unregister = this.add(
      stage,
      () =>
        new Promise((resolve) => {
          onEnd = resolve
          if (running.count === 0) resolve()
        }),
    )
    const end = (): void => {
      if (--running.count > 0) return
      this.#running.delete(stage)
      unregister()
      onEnd?.()
    }
    const running = { count: 0, end }
    this.#running.set(stage, running)
    return running
  }

  /** Runs all steps, stage by stage. Returns undefined if there are none. */
  close(): Promise<void> | undefined {
    this.#isClosing = true
    const isEmpty = [...this.#byStage.values()].every((steps) => steps.size === 0)
    if (!isEmpty) return this.#closeAll()
    this.#startedStages = STAGES.length
    return undefined
  }

  async #closeAll(): Promise<void> {
    for (const stage of STAGES) {
      this.#startedStages++
      const steps = [...(this.#byStage.get(stage) ?? [])]
      // Each step reports errors to its own owner. The log must close regardless.
      if (steps.length > 0) await Promise.allSettled(steps.map((close) => close()))
    }
  }
}
