// The steps that have to finish before the log closes, in stages. Subscriptions and reads need not: closing ends them.

import { closed } from '../base/errors.js'

/**
 * Servers let the calls of their clients finish. Consumers and imports append until they have ended, and commands that are
 * being stored get their answers. Projections see all that, and save their states. Then a node notifies the others that it has
 * gone.
 */
const STAGES = ['servers', 'consumers', 'commands', 'projections', 'node'] as const
export type Stage = (typeof STAGES)[number]

export class ShutdownSteps {
  readonly #byStage = new Map<Stage, Set<() => Promise<void>>>()
  /** Ends what has to end while the lock is held, but keeps no call from being refused at once. */
  last: (() => Promise<void>) | undefined
  /** Ends what the writer has needed until it closed. */
  onClosed: (() => void) | undefined
  #isClosing = false
  /** Number of stages that have begun to end. */
  #ending = 0

  /** Whether the store has begun to close, so that nothing more is to be added. */
  get isClosing(): boolean {
    return this.#isClosing
  }

  /** Whether closing has reached a stage, so that it takes no more steps. */
  hasReached(stage: Stage): boolean {
    return this.#ending > STAGES.indexOf(stage)
  }

  /** Adds a function that ends something when the store closes. Returns a function that takes it back. */
  add(stage: Stage, close: () => Promise<void>): () => void {
    const steps = this.#byStage.get(stage) ?? new Set()
    this.#byStage.set(stage, steps)
    steps.add(close)
    return () => {
      steps.delete(close)
    }
  }

  /** Lets work end before the log closes, until the returned function is called. Throws if it comes too late. */
  begin(stage: Stage): () => void {
    if (this.hasReached(stage)) throw closed()
    let end = (): void => {}
    const ended = new Promise<void>((resolve) => {
      end = resolve
    })
    const unregister = this.add(stage, () => ended)
    return () => {
      unregister()
      end()
    }
  }

  /** Ends everything, stage by stage. Returns undefined if there is nothing to wait for. */
  close(): Promise<void> | undefined {
    this.#isClosing = true
    const isEmpty = [...this.#byStage.values()].every((steps) => steps.size === 0)
    if (!isEmpty) return this.#closeAll()
    this.#ending = STAGES.length
    return undefined
  }

  async #closeAll(): Promise<void> {
    for (const stage of STAGES) {
      this.#ending++
      const steps = [...(this.#byStage.get(stage) ?? [])]
      // Each reports its errors to its own owner. The log closes in any case.
      if (steps.length > 0) await Promise.allSettled(steps.map((close) => close()))
    }
  }
}
