// Finds what an erasure cannot reach in consumers: error messages that a caller without keys or an earlier release saved,
// and copies whose consumer will not see the erasure's event.

import type { StoreContext } from '../core/context.js'
import { readEvents } from '../core/read/by-position.js'
import { LogQuery } from '../core/read/query.js'
import { personalData } from '../personal/hook.js'
import { allSubjectPaths, namedSubject } from '../personal/read/subjects.js'
import type { Receipt, RecordedEvent } from '../types/index.js'
import { isProtected } from './encrypted-errors.js'
import { ERASED } from './state/erasure.js'
import { type KeyRecord, keyOf } from './state/key.js'
import { listKeys, listRecords } from './state/records.js'

const mayQuote = ({ error, isExpiry, isOwnMessage }: KeyRecord): boolean =>
  error !== '' && !isExpiry && !isOwnMessage && error !== ERASED && !isProtected(error)

/** Yields the dead letters and retries whose message may quote one of the subjects. */
export async function* plaintextErrors(
  { state, session }: StoreContext,
  subjects: ReadonlySet<unknown>,
) {
  const isOfSubject = (event: RecordedEvent): boolean => {
    const personal = personalData(session)
    const paths = personal ? allSubjectPaths(personal, event.fact) : []
    const named = paths.map((path) => namedSubject(event, [path]))
    return [event.subject, event.entity, ...named].some((one) => subjects.has(one))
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

/** Yields the dead letters behind which the events of an erasure wait. */
export async function* blockingKeys({ state, session }: StoreContext, receipt: Receipt) {
  const window = { after: receipt.position - 1, asOf: receipt.lastPosition, decrypt: false }
  for await (const [name, { since, filters, order, waiting }] of listRecords(state)) {
    if (waiting?.parked === 0) continue
    const events = await new LogQuery(session, filters, window).toArray()
    const positions = new Map(events.map((event) => [keyOf(order, event), event.position]))
    if (positions.size === 0) continue
    for await (const page of listKeys(state, name, since))
      for (const [key, { parkedAt, position }] of page)
        if (parkedAt !== undefined && position <= (positions.get(key) ?? -1))
          yield `'${name}' at position ${position}`
  }
}
