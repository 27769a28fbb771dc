// The call Append: one message with options, then one for each event.
import type { Requests } from '../../server/grpc/methods.js'
import type { KurrentCall } from '../call.js'
import { invalid, streamDeleted } from '../errors.js'
import { newEventOf } from '../events.js'
import { positionOf } from '../messages/shared.js'
import { AppendRequest, AppendResponse } from '../messages/streams.js'
import { checkOf, currentOf, isAboutDeletion } from './checks.js'
import { EventCollector } from './collected.js'
import { commit } from './commit.js'

const OUT_OF_ORDER = 'An append is one message with options, and then one for each event.'

export async function append(call: KurrentCall, requests: Requests): Promise<void> {
  const first = await requests.next()
  const options = first.done ? undefined : AppendRequest.decode(first.value).options
  if (options === undefined) throw invalid(OUT_OF_ORDER)
  const check = checkOf(options, 'append')
  const collector = new EventCollector()
  for await (const request of requests) {
    const { event } = AppendRequest.decode(request)
    if (event === undefined) throw invalid(OUT_OF_ORDER)
    collector.add([newEventOf(check.stream, event)], request.length)
    call.exchange.hold(collector.heldBytes)
  }
  const outcome = await commit(call, { events: collector.events, checks: [check] })
  if ('violations' in outcome) {
    const [violation] = outcome.violations
    if (isAboutDeletion(violation)) throw streamDeleted(check.stream)
    return call.answer(AppendResponse, {
      wrongVersion: { ...options, ...currentOf(violation.actual) },
    })
  }
  const current = currentOf(outcome.revisions.get(check.stream))
  await call.answer(AppendResponse, {
    success: { ...current, position: positionOf(outcome.position) },
  })
}
