// Raises a consumer's loss mark for the losses that only its state knows of.

import type { StoreContext } from '../../core/context.js'
import { Mutex } from '../../core/loop/mutex.js'
import { NOTE_HANDOVER } from '../calls.js'
import type { LossNotes } from '../state/state.js'

/** Sends one note at a time, for all the losses since the previous one. */
export function lossNotes({ writer }: StoreContext, name: string, since: string): LossNotes {
  const sending = new Mutex()
  let isUnsent = false
  const stored = () =>
    sending.run(async () => {
      if (!isUnsent) return
      isUnsent = false
      try {
        await writer.call(NOTE_HANDOVER, { name, since, note: { losses: 1 } })
      } catch (error) {
        isUnsent = true
        throw error
      }
    })
  return {
    add() {
      if (isUnsent) return
      isUnsent = true
      stored().catch(() => {})
    },
    stored,
  }
}
