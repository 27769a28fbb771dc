// A group (persistent subscription) is a pull consumer. Its definition is that consumer's metadata.

import { describe } from '../../core/errors/describe.js'
import { GROUP_PREFIX } from '../../core/system-events.js'
import { escaped, GrpcError, type StatusName } from '../../server/grpc/status.js'
import type { Store } from '../../store.js'
import type { ConsumerInfo } from '../../types/index.js'
import { invalid } from '../errors.js'
import type { RequestedSettings } from '../messages/groups.js'
import type { FilterOptions } from '../messages/shared.js'
import { ALL, streamName } from '../names.js'

/** Requests may name the first three strategies by their index in this list. */
const STRATEGIES = ['DispatchToSingle', 'RoundRobin', 'Pinned', 'PinnedByCorrelation'] as const
const TICKS_PER_MS = 10_000
/** The Python client collects acks for a fifth of a second. */
const MIN_TIMEOUT_MS = 1000
const MAX_TIMEOUT_MS = 86_400_000
/** A server renews the leases of its readers, so this is only the time after which a dead server's events go to others. */
export const LEASE_MS = 15_000
const MAX_ATTEMPTS = 1_000_000

export interface GroupName {
  readonly stream: string
  readonly group: string
}

/** A group's settings. Those for checkpoints and buffers are stored and reported, but have no effect. */
export interface Settings
  extends Omit<RequestedSettings, 'revision' | 'strategyNumber' | `${string}Ticks`> {
  readonly strategy: (typeof STRATEGIES)[number]
}

export interface GroupDefinition extends GroupName {
  /** Changes with every Create and Update, so that other servers notice them. */
  readonly id: string
  readonly settings: Settings
  readonly filter?: FilterOptions | undefined
  /** The start revision or commit position of the latest Create or Update, or `END`. It is only reported. */
  readonly start: number
  /** Events below this revision are skipped, because the stream may not have reached it when the group was created. */
  readonly first: number
}

export interface StoredGroup {
  readonly definition: GroupDefinition
  readonly consumer: ConsumerInfo
}

export function groupNameOf({
  stream,
  all,
  group,
}: {
  stream?: string | undefined
  all?: unknown
  group?: string | undefined
} = {}): GroupName {
  if (!group) throw invalid('group_name is missing.')
  return { stream: all ? ALL : streamName(stream), group }
}

export const consumerOf = ({ stream, group }: GroupName): string =>
  `${GROUP_PREFIX}${stream}::${group}`

export function groupIn(consumer: ConsumerInfo | undefined): StoredGroup | undefined {
  const definition = consumer?.pull?.metadata as GroupDefinition | null | undefined
  return definition?.settings && consumerOf(definition) === consumer?.name
    ? { definition, consumer }
    : undefined
}

export async function findGroup(store: Store, name: GroupName): Promise<StoredGroup> {
  const found = groupIn(await store.consumers.get(consumerOf(name)))
  // Either name may have '::' in it.
  if (found?.definition.stream !== name.stream) throw noSuchGroup(name)
  return found
}

export function settingsOf(name: GroupName, given: RequestedSettings): Settings {
  const {
    revision: _,
    strategyNumber = 0,
    timeoutTicks = 0,
    checkpointAfterTicks = 0,
    ...kept
  } = given
  const refuse = (reason: string): GrpcError =>
    groupError(
      'INTERNAL',
      'persistent-subscription-failed',
      name,
      `${about(name)} failed: ${reason}.`,
      { reason: escaped(reason) },
    )
  const strategy = given.strategy
    ? STRATEGIES.find((one) => one === given.strategy)
    : STRATEGIES[strategyNumber]
  if (strategy === undefined)
    throw refuse(
      `the strategy must be one of ${STRATEGIES.join(', ')}, not ${describe(given.strategy || strategyNumber)}`,
    )
  if ((given.readBatchSize ?? 0) >= (given.historyBufferSize ?? 0))
    throw refuse('the read batch size must be below the history buffer size')
  return {
    ...kept,
    strategy,
    timeoutMs: given.timeoutMs ?? Math.round(timeoutTicks / TICKS_PER_MS),
    checkpointAfterMs: given.checkpointAfterMs ?? Math.round(checkpointAfterTicks / TICKS_PER_MS),
  }
}

/** A timeout of 0 means none. */
export const timeoutMsOf = ({ timeoutMs = 0 }: Settings): number =>
  timeoutMs <= 0 ? MAX_TIMEOUT_MS : Math.min(Math.max(timeoutMs, MIN_TIMEOUT_MS), MAX_TIMEOUT_MS)

export const attemptsOf = ({ maxRetries = 0 }: Settings): number =>
  Math.min(Math.max(maxRetries, 0) + 1, MAX_ATTEMPTS)

const about = ({ stream, group }: GroupName): string =>
  `Subscription group ${group} on stream ${stream}`

function groupError(
  status: StatusName,
  exception: string,
  { stream, group }: GroupName,
  message: string,
  more = {},
): GrpcError {
  return new GrpcError(status, message, {
    exception,
    'stream-name': escaped(stream),
    'group-name': escaped(group),
    ...more,
  })
}

export const noSuchGroup = (name: GroupName): GrpcError =>
  groupError(
    'NOT_FOUND',
    'persistent-subscription-does-not-exist',
    name,
    `${about(name)} does not exist.`,
  )

export const groupExists = (name: GroupName): GrpcError =>
  groupError('ALREADY_EXISTS', 'persistent-subscription-exists', name, `${about(name)} exists.`)

export const groupDropped = (name: GroupName): GrpcError =>
  groupError(
    'CANCELLED',
    'persistent-subscription-dropped',
    name,
    `${about(name)} was updated or deleted.`,
  )

export const groupFull = (name: GroupName): GrpcError =>
  groupError(
    'FAILED_PRECONDITION',
    'maximum-subscribers-reached',
    name,
    `Maximum subscriptions reached: ${about(name)} takes no more.`,
  )
