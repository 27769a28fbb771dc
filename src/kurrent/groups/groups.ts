// A group, which KurrentDB calls a persistent subscription, shares the events of a stream among several readers, and redelivers
// those that they do not acknowledge. Each group is stored as a pull consumer. This file has the calls that create, update,
// delete and read groups.
import { Locks } from '../../core/loop/locks.js'
import { randomUUID } from '../../core/loop/platform.js'
import type { Requests } from '../../server/grpc/methods.js'
import { NO_BYTES } from '../../server/grpc/protobuf.js'
import { Empty } from '../../server/grpc/schema.js'
import { cutOff, stopping } from '../../server/grpc/status.js'
import type { Store } from '../../store.js'
import type { KurrentCall } from '../call.js'
import { invalid } from '../errors.js'
import { CreateRequest, DeleteRequest, GroupRequest } from '../messages/groups.js'
import { END, textOf } from '../messages/shared.js'
import { positionFrom, refuseAhead } from '../read/positions.js'
import { type StreamView, viewOf } from '../read/views.js'
import {
  attemptsOf,
  consumerOf,
  findGroup,
  type GroupDefinition,
  type GroupName,
  groupExists,
  groupFull,
  groupNameOf,
  LEASE_MS,
  settingsOf,
} from './definition.js'
import { GroupDispatcher } from './group-dispatcher.js'
import { refuseFollowingParked } from './parked.js'
import { GroupReader } from './reader.js'
import type { SettlementKind } from './settlements.js'

const DEFAULT_BUFFER_SIZE = 10
const MAX_BUFFER_SIZE = 10_000
/** Indexed by the action of a nack: unknown, park, retry, skip and stop. */
const VERDICTS: readonly SettlementKind[] = ['retry', 'park', 'retry', 'done', 'done']

export class Groups {
  /** Both are by the name of the consumer. */
  readonly #dispatchers = new Map<string, GroupDispatcher>()
  readonly #locks = new Locks()

  dispatcherOf(name: GroupName): GroupDispatcher | undefined {
    return this.#dispatchers.get(consumerOf(name))
  }

  async create(call: KurrentCall, request: Buffer): Promise<void> {
    const { store } = call
    const given = definitionIn(request)
    const { stream, filter, start } = given
    refuseFollowingParked(stream)
    const view = await viewOf(store, stream, filter)
    await this.#locks.run(consumerOf(given), async () => {
      if (await store.consumers.get(consumerOf(given))) throw groupExists(given)
      const head = await store.head()
      if (view.kind !== 'stream' && start !== END) refuseAhead(start, head)
      const from = start === END ? head + 1 : await positionFrom(store, view, start, head)
      await save(store, given, view, from)
    })
    await call.answer(Empty, {})
  }

  /** Keeps the checkpoint and the filter. */
  async update(call: KurrentCall, request: Buffer): Promise<void> {
    const { store } = call
    const given = definitionIn(request)
    await this.#locks.run(consumerOf(given), async () => {
      const { filter, first } = (await findGroup(store, given)).definition
      await this.#drop(given)
      await save(store, { ...given, filter, first }, await viewOf(store, given.stream, filter))
    })
    await call.answer(Empty, {})
  }

  async delete(call: KurrentCall, request: Buffer): Promise<void> {
    const name = groupNameOf(DeleteRequest.decode(request).options)
    await this.#locks.run(consumerOf(name), async () => {
      await findGroup(call.store, name)
      await this.#drop(name)
      await call.store.consumers.delete(consumerOf(name))
    })
    await call.answer(Empty, {})
  }

  async read(call: KurrentCall, requests: Requests): Promise<void> {
    const { exchange } = call
    const first = await requests.next()
    const options = first.done ? undefined : GroupRequest.decode(first.value).options
    if (options === undefined) throw invalid('The first message must have options.')
    const name = groupNameOf(options)
    const { bufferSize = 0, uuids } = options
    const capacity = bufferSize > 0 ? Math.min(bufferSize, MAX_BUFFER_SIZE) : DEFAULT_BUFFER_SIZE
    const [dispatcher, reader] = await this.#locks.run(consumerOf(name), () =>
      this.#join(call, name, capacity, !uuids?.text),
    )
    try {
      exchange.whenStopping(
        () => void dispatcher.leave(reader).then(() => exchange.fail(stopping())),
      )
      exchange.session?.whenCutOff(exchange.shared.limits.cutOffMs, exchange.signal, () =>
        exchange.fail(cutOff()),
      )
      for await (const request of requests) {
        const { ack = {}, nack = {} } = GroupRequest.decode(request)
        const verdict = VERDICTS[nack.action ?? 0]
        if (verdict === undefined) throw invalid(`A nack has no action ${nack.action}.`)
        for (const id of ack.ids ?? []) dispatcher.answer(reader, textOf(id), 'done')
        for (const id of nack.ids ?? [])
          dispatcher.answer(reader, textOf(id), verdict, nack.reason || undefined)
      }
    } finally {
      await dispatcher.leave(reader)
      if (this.dispatcherOf(name)?.isClosed) this.#dispatchers.delete(consumerOf(name))
    }
    await reader.drained
    await exchange.answer(NO_BYTES)
  }

  async #join(
    call: KurrentCall,
    name: GroupName,
    capacity: number,
    hasStructuredIds: boolean,
  ): Promise<[GroupDispatcher, GroupReader]> {
    const { store } = call
    await this.dispatcherOf(name)?.flush()
    const { definition } = await findGroup(store, name)
    const view = await viewOf(store, name.stream, definition.filter)
    const head = await store.head()
    let dispatcher = this.dispatcherOf(name)
    if (dispatcher?.definition.id !== definition.id || dispatcher.isClosed) {
      dispatcher?.close()
      dispatcher = new GroupDispatcher(store, definition, view, head)
      this.#dispatchers.set(consumerOf(name), dispatcher)
    }
    const { maxReaders = 0 } = definition.settings
    if (maxReaders > 0 && dispatcher.readers.length >= maxReaders) throw groupFull(name)
    const reader = new GroupReader(call, capacity, hasStructuredIds, dispatcher.wake)
    reader.send({ confirmation: { id: `${name.stream}::${name.group}` } })
    dispatcher.join(reader)
    return [dispatcher, reader]
  }

  async #drop(name: GroupName): Promise<void> {
    const dispatcher = this.dispatcherOf(name)
    if (dispatcher === undefined) return
    dispatcher.close()
    await Promise.all([
      dispatcher.flush(),
      ...[...dispatcher.readers].map((reader) => dispatcher.leave(reader)),
    ])
  }
}

function definitionIn(request: Buffer): GroupDefinition {
  const {
    oldStream,
    stream,
    all,
    group,
    settings = {},
  } = CreateRequest.decode(request).options ?? {}
  const name = groupNameOf({ stream: stream?.name ?? oldStream, all, group })
  const given = all ? all.position?.commit : (stream ?? settings).revision
  const start = (all ?? stream)?.end ? END : (given ?? 0)
  return {
    ...name,
    id: randomUUID(),
    settings: settingsOf(name, settings),
    filter: all?.filter,
    start,
    first: start === END ? 0 : start,
  }
}

async function save(
  store: Store,
  definition: GroupDefinition,
  view: StreamView,
  from?: number,
): Promise<void> {
  const { settings } = definition
  await store.consumers.create(consumerOf(definition), view.filter, {
    from,
    order: 'none',
    attempts: attemptsOf(settings),
    leaseMs: LEASE_MS,
    metadata: definition,
  })
}
