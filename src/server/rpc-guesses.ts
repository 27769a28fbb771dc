// A client may decide on a state that it has kept, without loading it. The engine checks such a guess against the log. This
// file checks the rest of what a load would have shown: a corrected snapshot, and other commands that queue for the entity.

import { eventBounds } from '../core/addon/binding.js'
import { EVENT } from '../core/addon/layouts.js'
import { guessedCorrection, UNSET } from '../core/append/guard.js'
import { endsOf, refuseAppend } from '../core/append/packed.js'
import type { StoreContext } from '../core/context.js'
import { contention } from '../folds/commands/contention.js'
import { correctionNow } from '../folds/snapshots/corrections.js'

/** Makes the appends of a submission conflict if their guesses cannot be confirmed without waiting. */
export function refuseWrongGuesses(context: StoreContext, submission: Uint8Array): void {
  const { state } = context
  let current: number | undefined
  let start = 0
  for (const end of endsOf(submission)) {
    const seen = guessedCorrection(submission, start, end)
    if (seen !== UNSET) {
      current ??= correctionNow(state) ?? UNSET
      const isContended =
        !contention(context).isIdle &&
        contention(context).has(entityOf(submission.subarray(start, end)))
      if (seen !== current || isContended) refuseAppend(submission, start)
    }
    start = end
  }
}

function entityOf(append: Uint8Array): string {
  const [at] = eventBounds(append)
  if (at === undefined) return ''
  const event = Buffer.from(append.buffer, append.byteOffset + at, append.length - at)
  return event.toString('utf8', EVENT.bytes, EVENT.bytes + event.readUInt32LE(EVENT.entityLength))
}
