// Decides when a running consumer saves: shortly after a change, or at once if much has changed.
import type { LogConsumer } from './consumer.js'

/** It is longer on a node, where each save costs a journal entry and a sync on every node. */
const DELAY_MS = { plain: 100, node: 1000 } as const

export class Autosave {
  readonly #consumer: LogConsumer
  #isScheduled = false
  /** False during an urgent save, and from a failed one until the next succeeds. */
  #mayHurry = true

  constructor(consumer: LogConsumer) {
    this.#consumer = consumer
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
    alarms.after(state.context.info.isNode ? DELAY_MS.node : DELAY_MS.plain, save, 'maintenance')
  }

  async #save(): Promise<void> {
    const consumer = this.#consumer
    try {
      await consumer.saved()
      this.#mayHurry = true
      if (consumer.state.isSaveUrgent) this.changed()
    } catch (error) {
      this.#mayHurry = false
      // A full disk may have space again.
      if ((error as { retryable?: boolean }).retryable === true) this.changed()
      else consumer.onFailure(error)
    }
  }
}
