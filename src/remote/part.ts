// Reaches a writer that runs elsewhere. rpc/ carries calls and reads between threads, processes and machines, and shared/
// finds the writer of a shared directory. The files beside this one are the writer's side: they take packed appends, and
// deduplicate the calls that are retried.
//
// What must stay true: a client's calls take effect in their order, and each only once, however often its connection
// breaks. See docs/internals/rpc.md.

import { APPEND_CALL } from '../core/calls/declared.js'
import type { Part } from '../core/part.js'
import { handle } from '../core/part.js'
import { submissions } from './submissions.js'

export const REMOTE: Part = {
  handlers: [handle(APPEND_CALL, (context, submission) => submissions(context).append(submission))],
  close: (context) => submissions(context).close(),
}
