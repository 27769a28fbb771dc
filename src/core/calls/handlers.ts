// The core's own calls, in the form in which every part lists them.

import type { Part } from '../part.js'
import { allowLimited, handle } from '../part.js'
import { syncHere } from '../sync.js'
import { APPEND_CALL, SYNC } from './declared.js'

export const CORE: Part = {
  handlers: [handle(SYNC, syncHere)],
  limitedHandlers: [
    allowLimited(APPEND_CALL, (token, submission) => token.append(submission)),
    allowLimited(SYNC, ({ whole }, _, call) => whole.writer.call(SYNC, undefined, call)),
  ],
}
