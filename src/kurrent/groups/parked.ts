// Reads and replays the parked (dead-lettered) events of a group. In their stream, revisions number the events that are parked
// now from 0, in log order.

import { Empty } from '../../server/grpc/schema.js'
import { GrpcError } from '../../server/grpc/status.js'
import type { Store } from '../../store.js'
import type { Parked } from '../../types/index.js'
import type { KurrentCall } from '../call.js'
import { ReplayRequest } from '../messages/groups.js'
import type { KurrentRead } from '../read/request.js'
import { Responses } from '../read/responses.js'
import { presentLink } from '../read/views.js'
import { consumerOf, findGroup, type GroupName, groupNameOf } from './definition.js'

/** Returns the group if `name` is the stream of its parked events. */
export function parkedOf(name: string): GroupName | undefined {
  const [, stream, group] = /^\$persistentsubscription-(.+)::(.+)-parked$/s.exec(name) ?? []
  return stream === undefined || group === undefined ? undefined : { stream, group }
}

export function refuseFollowingParked(name: string): void {
  if (parkedOf(name) === undefined) return
  throw new GrpcError(
    'UNIMPLEMENTED',
    'Parked events cannot be subscribed to: read their stream, or watch their count in GetInfo.',
  )
}

async function listParked({ consumers }: Store, name: GroupName): Promise<Parked[]> {
  if ((await consumers.get(consumerOf(name))) === undefined) return []
  const parked = await consumers.parked(consumerOf(name)).toArray()
  return parked.sort((a, b) => a.position - b.position)
}

export async function readParked(
  { store, exchange }: KurrentCall,
  name: GroupName,
  request: KurrentRead,
): Promise<void> {
  const {
    view,
    at = 0,
    options: { backwards, count = 0, control },
  } = request
  const positions = (await listParked(store, name)).map(({ position }) => position)
  const responses = new Responses(exchange)
  let revision = backwards ? Math.min(at, positions.length - 1) : at
  let left = count
  await responses.run(async () => {
    while (left > 0 && revision in positions) {
      const event = await store.event(positions[revision] as number)
      if (event !== undefined) {
        responses.putEvent(presentLink(event, view.name, revision, request))
        left--
      }
      revision += backwards ? -1 : 1
      if (responses.isFull && !(await responses.flush())) return
    }
  })
  if (positions.length === 0) responses.put({ notFound: { stream: view.name } })
  else if (control?.compatibility) responses.put({ lastRevision: positions.length - 1 })
  await responses.end()
}

export async function replayParked(
  call: KurrentCall,
  request: Buffer,
  flush: (name: GroupName) => unknown,
): Promise<void> {
  const { store, exchange } = call
  const { options = {} } = ReplayRequest.decode(request)
  const name = groupNameOf(options)
  await flush(name)
  const { consumer } = await findGroup(store, name)
  const { stopAt } = options
  if (stopAt === undefined) await store.consumers.retry(consumer.name)
  else {
    for (const { key } of (await listParked(store, name)).slice(0, Math.max(stopAt, 0)))
      if (!exchange.isOver) await store.consumers.retry(consumer.name, key)
  }
  await call.answer(Empty, {})
}
