// Finds the error messages that an erasure cannot reach, because a caller without keys or an earlier release saved them.

import { messageOf } from '../../base/describe.js'
import { hasCode } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import { readEvents } from '../../log/read/by-position.js'
import { allSubjectPaths, namedSubject } from '../../log/read/subjects.js'
import type { RecordedEvent } from '../../types/index.js'
import { isProtected } from './encrypted-errors.js'
import { ERASED } from './state/erasure.js'
import type { KeyRecord } from './state/key.js'
import { listKeys, listRecords } from './state/records.js'

/** How many messages the warning names. */
const NAMED = 10
/** The store's own messages for a crash, and for a failure without a message. */
const OWN = /^The (process ended \d+ times while|worker reported a failure without a message)/

const mayQuote = ({ error, isExpiry }: KeyRecord): boolean =>
  error !== '' && !isExpiry && error !== ERASED && !isProtected(error) && !OWN.test(error)

async function* plaintextErrors({ state, session }: StoreContext, subjects: ReadonlySet<unknown>) {
  const isOfSubject = (event: RecordedEvent): boolean => {
    const paths = session.personal ? allSubjectPaths(session.personal, event.fact) : []
    return [event.subject, event.entity, namedSubject(event, paths)].some((one) =>
      subjects.has(one),
    )
  }
  for await (const [name, { since }] of listRecords(state)) {
    for await (const page of listKeys(state, name, since)) {
      const positions = page.flatMap(([, record]) => (mayQuote(record) ? [record.position] : []))
      if (positions.length === 0) continue
      for (const event of await readEvents(session, positions, false))
        if (event && isOfSubject(event)) yield `'${name}' at position ${event.position}`
    }
  }
}

/** Warns of plaintext messages for the events of erased subjects. It never rejects. */
export async function warnOfPlaintextErrors(
  store: StoreContext,
  subjects: readonly string[],
): Promise<void> {
  const report = (problem: string): void =>
    warn('TETRALOG_STILL_READABLE', `erase() has destroyed the keys, but ${problem}`)
  const found: string[] = []
  try {
    for await (const one of plaintextErrors(store, new Set(subjects)))
      if (found.push(one) > NAMED) break
  } catch (error) {
    // A token that may not see consumers could never resolve this.
    if (!hasCode(error, 'ERR_FORBIDDEN'))
      report(
        `could not check whether consumers have error messages in plaintext. Call it again when this is resolved: ${messageOf(error)}`,
      )
  }
  if (found.length > 0)
    report(
      `consumers have error messages in plaintext for events of its subjects: ${found.slice(0, NAMED).join(', ')}${found.length > NAMED ? ' and more' : ''}. Retry or skip those events, and compact the store.`,
    )
}
