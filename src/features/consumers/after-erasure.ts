// Finds what an erasure cannot reach in consumers: error messages that a caller without keys or an earlier release saved,
// and copies whose consumer will not see the erasure's event.

import { messageOf } from '../../base/describe.js'
import { hasCode } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import { readEvents } from '../../log/read/by-position.js'
import { LogQuery } from '../../log/read/query.js'
import { allSubjectPaths, namedSubject } from '../../log/read/subjects.js'
import type { Receipt, RecordedEvent } from '../../types/index.js'
import { isProtected } from './encrypted-errors.js'
import { ERASED } from './state/erasure.js'
import { type KeyRecord, keyOf } from './state/key.js'
import { listKeys, listRecords } from './state/records.js'

/** How many findings a warning names. */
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

/** Yields the dead letters behind which the events of an erasure wait. */
async function* blockingKeys({ state, session }: StoreContext, receipt: Receipt) {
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

async function listOf(findings: AsyncIterable<string>): Promise<string> {
  const found: string[] = []
  for await (const one of findings) if (found.push(one) > NAMED) break
  return found.slice(0, NAMED).join(', ') + (found.length > NAMED ? ' and more' : '')
}

/** Never rejects, because the subjects are already erased. */
export async function warnOfConsumers(
  store: StoreContext,
  subjects: readonly string[],
  receipt: Receipt | undefined,
): Promise<void> {
  const report = (problem: string): void =>
    warn('TETRALOG_STILL_READABLE', `erase() has destroyed the keys, but ${problem}`)
  try {
    const errors = await listOf(plaintextErrors(store, new Set(subjects)))
    if (errors)
      report(
        `consumers have error messages in plaintext for events of its subjects: ${errors}. Retry or skip those events, and compact the store.`,
      )
    const blocking = receipt && (await listOf(blockingKeys(store, receipt)))
    if (blocking)
      report(
        `dead letters keep its event from reaching consumers that may have to delete copies: ${blocking}. Retry or skip them.`,
      )
  } catch (error) {
    // A token that may not see consumers could never resolve this.
    if (!hasCode(error, 'ERR_FORBIDDEN'))
      report(
        `could not check the dead letters of consumers. Call it again when this is resolved: ${messageOf(error)}`,
      )
  }
}
