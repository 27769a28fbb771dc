// Decides whether a consumer may continue after its server was restored. It may unless its handler has had an event that
// the log has lost, because the handler's effects would then be ahead of the log.

import { isLogReplaced } from '../../base/error-data.js'
import type { StoreContext } from '../../log/context.js'
import type { RecordedEvent } from '../../types/index.js'
import type { Handler } from './job.js'
import { checkStart } from './run/start.js'

export class NewestDelivery {
  readonly #context: StoreContext
  #event: RecordedEvent | undefined

  constructor(context: StoreContext) {
    this.#context = context
  }

  /** Wraps a handler to note its events. Only a server's log can be replaced, so other stores need not. */
  noting(handler: Handler): Handler {
    if (!this.#context.session.isRemote) return handler
    return (event, delivery) => {
      if (event.position > (this.#event?.position ?? -1)) this.#event = event
      return handler(event, delivery)
    }
  }

  /** Rejects with ERR_CHECKPOINT_DIVERGED if the log lacks the newest event that the handler has had. */
  async refuseIfLost(): Promise<void> {
    if (this.#event === undefined) return
    await checkStart(this.#context, this.#event.checkpoint).catch((error: unknown) =>
      isLogReplaced(error) ? this.refuseIfLost() : Promise.reject(error),
    )
  }
}
