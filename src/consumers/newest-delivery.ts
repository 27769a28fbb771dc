// Decides whether a consumer may continue after its server was restored. It may unless its handler has had an event that
// the log has lost, because the handler's effects would then be ahead of the log.

import type { StoreContext } from '../core/context.js'
import type { Checkpoint } from '../types/index.js'
import type { Handler } from './job.js'
import { checkStart } from './run/start.js'

export class NewestDelivery {
  readonly #context: StoreContext
  #position = -1
  #checkpoint: Checkpoint | undefined

  constructor(context: StoreContext) {
    this.#context = context
  }

  /** Wraps a handler to note its events. Only a server's log can be replaced, so other stores need not. */
  noting(handler: Handler): Handler {
    if (this.#context.access.mode !== 'connected') return handler
    return (event, delivery) => {
      if (event.position > this.#position) {
        this.#position = event.position
        this.#checkpoint = event.checkpoint
      }
      return handler(event, delivery)
    }
  }

  /** Rejects with ERR_CHECKPOINT_DIVERGED if the log lacks the newest event that the handler has had. */
  async refuseIfLost(): Promise<void> {
    if (this.#checkpoint !== undefined) await checkStart(this.#context, this.#checkpoint)
  }
}
