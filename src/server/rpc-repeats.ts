// Recognises the retries of RPC clients whose payloads the server's schemas have changed. A client cannot do that,
// because it does not know what was filled in.

import { eventBounds } from '../core/addon/binding.js'
import { endsOf } from '../core/append/packed.js'
import { eventsOf, unpack } from '../core/append/packed-events.js'
import { duplicateOutcome, hasError, Outcomes } from '../core/append/receipt.js'
import { sentEventOf } from '../core/append/repeated-payload.js'
import { isIdConflict, Repeats } from '../core/append/repeats.js'
import { readAppended } from '../core/read/by-position.js'
import type { Session } from '../core/read/session.js'
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'

/** `given` is a submission as the client has sent it, and `validated` the same with the outputs of the schemas. */
export function withRepeats(
  outcomes: Uint8Array,
  given: Uint8Array,
  validated: Uint8Array,
  session: Session,
  schemas: PayloadSchemas,
): Uint8Array | Promise<Uint8Array> {
  if (!hasError(outcomes, 'ERR_ID_CONFLICT')) return outcomes
  const repeats = new Repeats(session, schemas)
  const [inputs, outputs] = [appendsOf(given), appendsOf(validated)]

  async function duplicateOf(nth: number, sequence: number, error: unknown) {
    if (!isIdConflict(error)) return undefined
    const output = unpackAll(outputs[nth] as Buffer)
    const sent = unpackAll(inputs[nth] as Buffer).map((event, index) =>
      sentEventOf(event, output[index]?.payload),
    )
    const receipt = await repeats.review(sent, error)
    const stored = await readAppended(session, receipt, false)
    const versions = stored.flatMap((event) => event?.version ?? [])
    return versions.length === sent.length
      ? duplicateOutcome(sequence, receipt.position, versions)
      : undefined
  }

  const parts: (Uint8Array | Promise<Uint8Array>)[] = []
  for (const each = new Outcomes(outcomes); !each.atEnd;) {
    const { offset, sequence, failed } = each
    const reviewing = failed ? duplicateOf(parts.length, sequence, each.error()) : undefined
    each.next()
    const own = outcomes.subarray(offset, each.offset)
    parts.push(reviewing?.catch(() => undefined).then((duplicate) => duplicate ?? own) ?? own)
  }
  return Promise.all(parts).then((all) => Buffer.concat(all))
}

function appendsOf(submission: Uint8Array): Buffer[] {
  const bytes = Buffer.from(submission.buffer, submission.byteOffset, submission.length)
  return endsOf(submission).map((end, nth, ends) => bytes.subarray(ends[nth - 1] ?? 0, end))
}

const unpackAll = (append: Buffer) => eventsOf(append, eventBounds(append)).map(unpack)
