import { resolve } from 'node:path'
import { type BucketRecord, readBucketRecord } from '../../bucket/record.js'
import type { UploadStats } from '../../bucket/store/interface.js'
import { bucketReason } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { protection } from '../../integrity/options.js'
import { listProblems } from '../../problems/problems.js'
import { isServerUrl } from '../../remote/rpc/address.js'
import { WRITER_STATS } from '../../stats/calls.js'
import { contextOf, type Store } from '../../store.js'
import type { ClusterStats, Problem } from '../../types/index.js'
import { askWriter, reportedNodes, runningNode, savedIndexOf } from '../cluster/status.js'
import { command, OUTPUT } from '../command.js'
import { timeOf } from '../events.js'
import { warnWithoutKeys } from '../keys.js'
import { STORE, withReader } from '../stores.js'
import { textOf } from '../table.js'
import { counted, grouped, size } from '../terminal.js'

export const info = command({
  summary: 'show what a store holds, and its status',
  usage: 'DIR',
  options: { ...OUTPUT, ...STORE },
  examples: [
    'tetralog info data',
    'tetralog info data | jq .events',
    'tetralog info http://localhost:2113',
  ],
  notes: `For a node of a cluster it also shows the replication status. For a stopped node or a backup, that
is the status as last saved. In the JSON output it is the field 'cluster', whose 'running' says
which of the two you see.`,
  manual: ['docs/operating/monitoring.md'],
  async run(call) {
    const { args, terminal } = call
    terminal.stopWhenOutputCloses()
    await withReader(call, async (store) => {
      const { events, entities, head, bytes, diskBytes, coldBytes, segments, integrity } =
        await store.stats()
      // The event at the head may be deleted. Null stands for a cold event that cannot be fetched.
      const newest = await store
        .all({ backwards: true })
        .first()
        .catch((error: unknown) =>
          bucketReason(error) === undefined ? Promise.reject(error) : null,
        )
      const location = args[0] as string
      const path = isServerUrl(location) || call.database ? location : resolve(location)
      const { id, damage } = store
      const [cluster, bucket] = [await clusterOf(store), await bucketStatsOf(store)]
      const problems = await problemsOf(store)
      if (cluster?.running === false)
        await warnWithoutKeys(store, terminal, 'The node was not asked whether it runs')
      const { access } = contextOf(store, 'stats')
      const keys = protection(contextOf(store, 'stats'))
      const isUnchecked =
        integrity !== undefined && keys === undefined && access.mode !== 'connected'
      if (!terminal.isTable) {
        if (isUnchecked) await warnWithoutKeys(store, terminal, 'No MAC was checked')
        const checkpoint = newest === null ? undefined : (newest?.checkpoint ?? '')
        const all = {
          path,
          id,
          events,
          entities,
          head,
          checkpoint,
          bytes,
          diskBytes,
          coldBytes,
          segments,
        }
        return terminal.line(
          stringifyJson({ ...all, damage, integrity, cluster, bucket, problems }),
        )
      }
      const macs = `from position ${integrity?.from}, with the key ids ${integrity?.keyIds.join(', ')}`
      const compressed =
        diskBytes === bytes || coldBytes > 0 ? '' : `, compressed to ${size(diskBytes)}`
      const localBytes = (await bucketRecordOf(store))?.localBytes
      const lines = {
        path,
        id,
        events: grouped(events),
        entities: grouped(entities),
        newest: newest
          ? `${newest.entity} ${newest.fact}, ${textOf(timeOf(newest.clock))}`
          : newest === null
            ? 'cold, and not available without the bucket'
            : 'none',
        size: `${size(bytes)} in ${segments} ${segments === 1 ? 'file' : 'files'}${compressed}`,
        ...(coldBytes > 0 && {
          cold: `${size(coldBytes)}, only in the bucket`,
          local: `${size(bytes - coldBytes)}; with what is kept of the cold segments, ${size(diskBytes)} on disk, without indexes`,
        }),
        ...(localBytes !== undefined && { limit: `${size(localBytes)} of segments stay local` }),
        damage: damage.length === 0 ? 'none known' : damage.map(({ reason }) => reason).join('; '),
        ...(integrity && {
          [isUnchecked ? 'MACs' : 'protected']: isUnchecked
            ? `not checked without the keys; the files claim them ${macs}`
            : macs,
        }),
      }
      for (const [name, value] of [
        ...Object.entries(lines),
        ...(bucket ? bucketLines(bucket) : await idleBucketLines(store)),
        ...(cluster ? clusterLines(cluster) : []),
        ...listed(
          'problems',
          problems.map(({ code, message }) => `${code}: ${message}`),
        ),
      ]) {
        await terminal.text(`${name.padEnd(10)}${value}`)
      }
    })
    return undefined
  },
})

/** Asks the process that writes the directory, if one does, because the files alone tell only a part. */
async function problemsOf(store: Store): Promise<Problem[]> {
  const context = contextOf(store, 'problems')
  if (context.path === undefined) return await store.problems()
  const live = await askWriter(store, (writer) => listProblems({ ...context, writer }))
  return live ?? (await store.problems())
}

/** Returns one line for each value, with the name before the first. */
const listed = (name: string, values: readonly string[]) =>
  (values.length === 0 ? ['none'] : values).map(
    (value, nth) => [nth === 0 ? name : '', value] as const,
  )

async function bucketRecordOf(store: Store): Promise<BucketRecord | undefined> {
  const { path } = contextOf(store, 'stats')
  return path === undefined ? undefined : readBucketRecord(path).catch(() => undefined)
}

/** Returns undefined if no writer is uploading the store. */
async function bucketStatsOf(store: Store): Promise<UploadStats | undefined> {
  const { path } = contextOf(store, 'stats')
  if (path === undefined) return (await store.stats()).bucket
  if ((await bucketRecordOf(store)) === undefined) return undefined
  return (await askWriter(store, (writer) => writer.call(WRITER_STATS, undefined)))?.bucket
}

const bucketLines = ({ url, position, lagMs, problem }: UploadStats) => [
  ['bucket', url] as const,
  [
    'uploaded',
    `${position < 0 ? 'no events' : `up to position ${position}`}; ${(lagMs / 1000).toFixed(1)} s behind`,
  ] as const,
  ...(problem === undefined ? [] : [['', `${problem.reason}: ${problem.message}`] as const]),
]

async function idleBucketLines(store: Store): Promise<(readonly [string, string])[]> {
  const record = await bucketRecordOf(store)
  if (record === undefined) return []
  return [
    ['bucket', record.url],
    [
      'uploaded',
      `not known, because no writer answers. This copy ends at position ${await store.head()}: compare 'tetralog restore URL --list'`,
    ],
  ]
}

type ClusterStatus =
  | ({ readonly running: true } & ClusterStats)
  | ({ readonly running: false } & Pick<ClusterStats, 'item' | 'nodes'>)

/** Returns the replication status, or undefined if the store is not a node. */
async function clusterOf(store: Store): Promise<ClusterStatus | undefined> {
  // The state log may be damaged, which must not hide the rest.
  const appliedIndex = await savedIndexOf(store).catch(() => undefined)
  if (appliedIndex === undefined) return undefined
  const stats = await runningNode(store)
  if (stats !== undefined) return { running: true, ...stats }
  return { running: false, item: appliedIndex.n, nodes: await reportedNodes(store) }
}

function clusterLines(cluster: ClusterStatus): (readonly [name: string, value: string])[] {
  const live = cluster.running ? cluster : undefined
  const others = cluster.nodes
    .filter(({ id }) => id !== live?.node)
    .map(({ id, host, url, item, reportedAt, away }) => {
      // Reports arrive through the journal, so only a node that follows it can tell whether the others are up.
      const state = live === undefined || live.problem ? '' : away ? 'unavailable, ' : 'up, '
      const wrote = id === live?.writer ? 'wrote last, ' : ''
      return `${id.slice(0, 8)} ${url ?? `on ${host}`}: ${state}${wrote}had entry ${item} at ${textOf(new Date(reportedAt))}`
    })
  if (live === undefined) {
    return [
      ['node', 'stopped, unreachable or a backup; this status is from its files'],
      ['applied', `entry ${cluster.item}, or later`],
      ...listed('nodes', others),
    ]
  }
  const { node, journal, item, lag, lagMs, writer, problem } = live
  return [
    ['node', `${node}${writer === node ? ', wrote last' : ''}`],
    ['journal', journal],
    ['applied', `entry ${item}`],
    ['lag', `${counted(lag, 'entry', 'entries')}; up to date ${(lagMs / 1000).toFixed(1)} s ago`],
    ...listed('others', others),
    ['problem', problem === undefined ? 'none' : `${problem.reason}: ${problem.message}`],
  ]
}
