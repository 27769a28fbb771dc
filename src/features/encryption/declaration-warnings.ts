// Warns, when a store is opened, if it has a newer declaration of personal data than the process.

import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import { subjectPaths } from '../../log/personal/read/declarations.js'
import { shownPath } from '../../log/read/member-path.js'

export const CODE = 'TETRALOG_DECLARATION'

export function warnOfNewerVersions({ queue }: StoreContext): void {
  const { own, history } = queue.declarations
  for (const [fact, declared] of own) {
    if (!history.inForce.has(fact)) continue
    const newest = history.tightened(fact, declared)
    const advice = `If that one was a mistake, call stopEncrypting('${fact}') without a declaration, and start this process again.`
    const subject = shownPath(declared.subject)
    if (!subjectPaths(newest).some((path) => String(shownPath(path)) === String(subject)))
      warn(
        CODE,
        `This process encrypts '${fact}' events for '${subject}', but a newer declaration has the subject '${shownPath(newest.subject)}', so other processes use that one and erase() looks at both. ${advice}`,
      )
    const field = declared.except.find((name) => !newest.except.includes(name))
    if (field === undefined) continue
    warn(
      CODE,
      `This process leaves '${field}' of '${fact}' events in the clear, but a newer declaration protects it, so other processes encrypt it, erase() reports it, and filters that may miss it are refused. ${advice}`,
    )
  }
}
