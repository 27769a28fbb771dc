// Decides when a running consumer saves: shortly after a change, or immediately if many changes have accumulated.

import type { StoreContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import { longWait, Task } from '../../core/loop/task.js'
import type { RunParts } from './parts.js'

/** The longest delay between a change and its save. It is longer in a cluster, where a save costs a sync on every node. */
const DELAY_MS = { plain: 100, node: 1000 } as const

const nextSave = perStore(() => ({ at: Number.NEGATIVE_INFINITY }))

/** All consumers of a store save at the same moment, so that they share one sync. The clock may have gone backwards. */
function delayOfSave(context: StoreContext): number {
  const [next, now] = [nextSave(context), context.time.now()]
  const longest = context.info.isNode ? DELAY_MS.node : DELAY_MS.plain
  if (next.at <= now || next.at > now + longest) next.at = now + longest
  return next.at - now
}

export class Autosave {
  readonly #consumer: RunParts
  /** Reports failures. The run's alarms time the saves, because closing cancels those. */
  readonly #task: Task
  #isScheduled = false
  /** Whether an urgent save may start. It is false during one, and after a failed save until the next succeeds. */
  #mayHurry = true

  constructor(consumer: RunParts) {
    this.#consumer = consumer
    const text = `The consumer '${consumer.state.name}' cannot save its progress, and keeps trying.`
    this.#task = new Task({ backoff: [0, 0], waiting: longWait(text) })
  }

  get problem(): string | undefined {
    return this.#task.status
  }

  changed(): void {
    const { state, alarms } = this.#consumer
    if (alarms.isCancelled) return
    if (this.#mayHurry && state.isSaveUrgent) {
      this.#mayHurry = false
      state.context.time.during(this.#save())
    }
    if (this.#isScheduled) return
    this.#isScheduled = true
    const save = (): void => {
      this.#isScheduled = false
      void this.#save()
    }
    alarms.after(delayOfSave(state.context), save, 'maintenance')
  }

  async #save(): Promise<void> {
    const consumer = this.#consumer
    try {
      await consumer.saved()
      this.#task.succeeded()
      this.#mayHurry = true
      if (consumer.state.isSaveUrgent) this.changed()
    } catch (error) {
      this.#mayHurry = false
      this.#task.failed(error)
      // The error may be temporary, such as a full disk.
      if ((error as { retryable?: boolean }).retryable === true) this.changed()
      else consumer.onFailure(error)
    }
  }
}
