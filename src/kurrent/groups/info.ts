// The calls GetInfo and List. The readers that they show are those of this server.
import type { Store } from '../../store.js'
import type { KurrentCall } from '../call.js'
import { type GroupInfo, InfoRequest, InfoResponse, ListRequest } from '../messages/groups.js'
import { END } from '../messages/shared.js'
import { ALL, streamName } from '../names.js'
import { revisionIn, viewOf } from '../read/views.js'
import { findGroup, groupIn, groupNameOf, noSuchGroup, type StoredGroup } from './definition.js'
import type { Groups } from './groups.js'

export async function getInfo(call: KurrentCall, request: Buffer, groups: Groups): Promise<void> {
  const name = groupNameOf(InfoRequest.decode(request).options)
  await groups.dispatcherOf(name)?.flush()
  const info = await infoOf(call.store, groups, await findGroup(call.store, name))
  await call.answer(InfoResponse, { groups: [info] })
}

export async function list(call: KurrentCall, request: Buffer, groups: Groups): Promise<void> {
  const source = ListRequest.decode(request).options?.source
  const stream = source && (source.all ? ALL : streamName(source.stream))
  const infos: GroupInfo[] = []
  for await (const consumer of call.store.consumers.list()) {
    const found = groupIn(consumer)
    if (found !== undefined && (stream === undefined || stream === found.definition.stream))
      infos.push(await infoOf(call.store, groups, found))
  }
  if (stream !== undefined && infos.length === 0) throw noSuchGroup({ stream, group: '' })
  await call.answer(InfoResponse, { groups: infos })
}

async function infoOf(
  store: Store,
  groups: Groups,
  { definition, consumer }: StoredGroup,
): Promise<GroupInfo> {
  const { stream, group, settings, start } = definition
  const view = await viewOf(store, stream)
  const textOf = (revision: number): string =>
    stream === ALL ? `C:${revision}/P:${revision}` : String(revision)
  const newestUpTo = async (from: number): Promise<string | undefined> => {
    const event =
      from < 0 ? undefined : await store.query(view.filter, { from, backwards: true }).first()
    return event && textOf(revisionIn(view, event))
  }
  const head = await store.head()
  const readers =
    groups
      .dispatcherOf(definition)
      ?.readers.map((reader) => reader.info(settings.extraStatistics ?? false)) ?? []
  const sum = (name: 'perSecond' | 'total' | 'sinceLastInfo' | 'inFlight'): number =>
    readers.reduce((all, reader) => all + (reader[name] ?? 0), 0)
  return {
    ...settings,
    stream,
    group,
    status: 'Live',
    start: textOf(start === END ? -1 : start),
    checkpoint: await newestUpTo(Math.min(consumer.position, head - consumer.lag)),
    lastKnown: await newestUpTo(head),
    parked: consumer.parked,
    readers,
    perSecond: sum('perSecond'),
    total: sum('total'),
    sinceLastInfo: sum('sinceLastInfo'),
    inFlight: sum('inFlight'),
    outstanding: sum('inFlight'),
  }
}
