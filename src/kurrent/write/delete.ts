// The calls Delete and Tombstone. Both only append to the metastream, so followers of $all still get every event.

import { JSON_TYPE } from '../../core/codec/payload.js'
import { randomUUID } from '../../core/loop/platform.js'
import { NO_BYTES } from '../../server/grpc/protobuf.js'
import { escaped, GrpcError } from '../../server/grpc/status.js'
import type { KurrentCall } from '../call.js'
import { streamDeleted } from '../errors.js'
import { INT64_MAX, positionOf } from '../messages/shared.js'
import { DeleteRequest, DeleteResponse } from '../messages/streams.js'
import { METADATA_TYPE, metastreamOf, TOMBSTONE_TYPE } from '../names.js'
import { checkOf, codeOf, conflictMessage, isAboutDeletion } from './checks.js'
import { commit } from './commit.js'

const MARKS = {
  delete: {
    fact: METADATA_TYPE,
    payload: Buffer.from(`{"$tb":${INT64_MAX}}`),
    contentType: JSON_TYPE,
  },
  tombstone: { fact: TOMBSTONE_TYPE, payload: NO_BYTES },
}

export const softDelete = (call: KurrentCall, request: Buffer): Promise<void> =>
  mark(call, request, 'delete')
export const tombstone = (call: KurrentCall, request: Buffer): Promise<void> =>
  mark(call, request, 'tombstone')

async function mark(
  call: KurrentCall,
  request: Buffer,
  purpose: keyof typeof MARKS,
): Promise<void> {
  const check = checkOf(DeleteRequest.decode(request).options ?? {}, purpose)
  const event = { ...MARKS[purpose], entity: metastreamOf(check.stream), id: randomUUID() }
  const outcome = await commit(call, { events: [event], checks: [check] })
  if ('position' in outcome)
    return call.answer(DeleteResponse, { position: positionOf(outcome.position) })
  const [violation] = outcome.violations
  if (isAboutDeletion(violation)) throw streamDeleted(check.stream)
  throw new GrpcError('FAILED_PRECONDITION', conflictMessage(violation), {
    exception: 'wrong-expected-version',
    'stream-name': escaped(check.stream),
    'expected-version': String(codeOf(check.expected)),
    'actual-version': violation.actual < 0 ? '' : String(violation.actual),
  })
}
