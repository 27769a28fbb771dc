// Compares the encrypted events of a repeated append with the stored ones. The engine compares all other payloads, but
// two envelopes of the same plaintext never have the same bytes.

import { isDeepStrictEqual } from 'node:util'
import { coded } from '../../../base/coded-error.js'
import { PAYLOAD_KIND } from '../../../native/layouts.js'
import type { Receipt, RecordedEvent } from '../../../types/index.js'
import { parseExact } from '../../codec/exact-numbers.js'
import { kindOf } from '../../codec/payload.js'
import { readEvents } from '../../read/by-position.js'
import { plaintextOf, storedBytes } from '../../read/event.js'
import type { Session } from '../../read/session.js'

interface Content {
  readonly contentType: string
  readonly payload: Uint8Array
}

/** What an event with an id had before it was encrypted. */
export interface Plaintext extends Content {
  /** The event's index in its append. */
  readonly index: number
  readonly subject: string
}

/** Returns the receipt of a duplicate, or throws if one of the stored events has another plaintext. */
export async function unlessOtherPlaintext(
  session: Session,
  receipt: Receipt,
  plaintexts: readonly Plaintext[],
): Promise<Receipt> {
  const positions = Array.from({ length: receipt.count }, (_, nth) => receipt.position + nth)
  const events = await readEvents(session, positions)
  for (const given of plaintexts) {
    const { index } = given
    const stored = events[index]
    if (stored === undefined || !differs(given, stored)) continue
    const { entity, id, position } = stored
    throw coded(
      'ERR_ID_CONFLICT',
      `events[${index}] has the id ${id}, which its entity already has at position ${position} with another payload or subject; nothing was written: give each event an id of its own, and repeat an append only with the same payload`,
      {
        ...{ entity, id, index, receipt },
        stored: events.map(() => true),
        deleted: events.map((event) => event === undefined),
      },
    )
  }
  return receipt
}

function differs(given: Plaintext, stored: RecordedEvent): boolean {
  if (stored.redacted) return false
  if (stored.subject === undefined)
    return !isSame(given, { contentType: stored.contentType, payload: storedBytes(stored).payload })
  if (stored.subject !== given.subject) return true
  const content = readablePlaintext(stored)
  return content !== undefined && !isSame(given, content)
}

function readablePlaintext(stored: RecordedEvent): Content | undefined {
  try {
    return stored.erased ? undefined : plaintextOf(stored)
  } catch {
    return undefined
  }
}

function isSame(one: Content, other: Content): boolean {
  const isJson = ({ contentType }: Content) => kindOf(contentType) === PAYLOAD_KIND.json
  const parsed = ({ payload }: Content) => parseExact(Buffer.from(payload).toString())
  if (isJson(one) !== isJson(other)) return false
  if (Buffer.compare(one.payload, other.payload) === 0) return true
  try {
    return isJson(one) && isDeepStrictEqual(parsed(one), parsed(other))
  } catch {
    // The stored bytes are not JSON, and the parser's message would quote them.
    return false
  }
}
