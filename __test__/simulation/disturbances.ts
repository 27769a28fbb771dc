// What happens to the processes of a run, their connections and their disks while they work.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import { copyOf } from '../cluster/nodes.js'
import { coldFiles } from '../helpers/compression.js'
import { temporaryFolder } from '../helpers/stores.js'
import { bareClient, proposed } from '../kurrent/bare.js'
import { bearer } from '../server/servers.js'
import type { Database } from './database.js'
import { TENANTS, tokenOf } from './domain.mjs'
import type { Run, Slot, Way } from './run.js'

type Disturbance = (run: Run, slot: Slot) => Promise<void>

/** The files of a frozen node, as a crash at that moment would leave them. */
const frozenCopies = new WeakMap<Run, string>()

const restart = async (
  run: Run,
  slot: Slot,
  folder = slot.folder,
  keepsBucket = false,
): Promise<void> => {
  await run.crash(slot)
  if (keepsBucket) run.buckets.handOver(slot.folder as string, folder as string)
  // Another disk may divide the events into other segments, so it cannot continue the backup.
  if (folder !== slot.folder) Object.assign(slot, { folder, backup: temporaryFolder() })
  await run.start(slot)
}

const DISTURBANCES = {
  /** For all other work, this is a kill at a random moment. A server is killed while one of its clients erases. */
  async 'kill during an erasure'(run, slot) {
    const eraser = slot.lanes.length > 0 ? slot : (run.slots.at(-1) as Slot)
    await run.in(eraser, 'await work.nextErasure()')
    await sleep(run.random(2 ** run.random(8)))
    await restart(run, slot)
  },

  async 'kill during a compaction or backup'(run, slot) {
    await run.in(slot, 'await work.nextWriting()')
    await sleep(run.random(80))
    await restart(run, slot)
  },

  'kill during the upload of a piece': (run) => run.crashAt('piece'),
  'kill while a base is published': (run) => run.crashAt('list'),
  'kill within a transaction': (run) => run.crashAt('row'),
  'kill during a commit': (run) => run.crashAt('entry'),

  async close(run, slot) {
    await run.close(slot)
    await run.start(slot)
  },

  freeze: (run, slot) =>
    run.freeze(slot, () => {
      // The objects of its cold segments would not outlast the next compaction.
      if (run.way === 'nodes' && coldFiles(slot.folder as string).length === 0)
        frozenCopies.set(run, copyOf(slot.folder as string))
    }),

  async 'broken connections'(run) {
    for (let nth = 0; nth < 5; nth++) {
      // Each ends within one of its next messages.
      for (const { left } of run.toServer.passages)
        left[run.random(2) === 0 ? 'up' : 'down'] = run.random(3000)
      await sleep(run.random(300))
    }
  },

  'journal out of reach': (run, slot) => run.cutOffJournal(slot),

  /** Requests are retried for ten seconds, so only the longer outage makes calls fail. */
  async 'bucket out of reach'(run) {
    await run.everywhere('')
    const outage = run.buckets.cutOff(run.pick(run.folders), run.isCold ? 12_000 : 2000)
    await run.watch('the outage', outage)
  },

  async 'older disk'(run, slot) {
    const backups = run.allNotes().filter(({ is }) => is === 'backup')
    const older =
      frozenCopies.get(run) ?? (backups.length > 0 ? copyOf(run.pick(backups).folder) : undefined)
    frozenCopies.delete(run)
    await restart(run, slot, slot.folder && older)
  },

  /** The node gets its events from the journal, or most of them from its bucket. */
  async 'empty disk'(run, slot) {
    await restart(
      run,
      slot,
      slot.folder && temporaryFolder(),
      run.hasBuckets && run.random(2) === 0,
    )
  },

  async 'all disks lost'(run) {
    await run.everywhere('')
    // From now on, no node can start without the base.
    await run.watch('the first pruning', (run.database as Database).pruned(1))
    await Promise.all(run.slots.map((slot) => run.kill(slot)))
    for (const slot of run.slots) await restart(run, slot, slot.folder && temporaryFolder())
  },

  /** A tenant looks for the other's streams in KurrentDB's protocol. The lanes do that in the other protocols. */
  async 'intruding tenant'(run) {
    await run.everywhere('')
    const { process } = run.pick(run.slots.filter(({ folder }) => folder !== undefined))
    const [own, other] = run.random(2) === 0 ? TENANTS : TENANTS.toReversed()
    const client = bareClient(process?.url as string, bearer(tokenOf(own, run.jwtKey, 0)))
    for (const name of ['$all', '$streams', '$et-registered']) {
      const read = await client.read(name)
      if (run.hasNodes && read === 'UNAVAILABLE') continue
      expect(
        (read as string[]).filter((one) => one.includes('@') && !one.includes(`@${own}/`)),
      ).toEqual([])
    }
    for (const name of [`${other}/0/meter`, `$$${other}/1/meter`])
      expect(await client.append(name, [proposed('$metadata', '{"$tb":9}')])).toBe('access-denied')
  },
} satisfies Record<string, Disturbance>

type Kind = keyof typeof DISTURBANCES

const EVERYWHERE: Kind[] = [
  'kill during an erasure',
  'intruding tenant',
  'kill during a compaction or backup',
  'bucket out of reach',
]
const KINDS: Record<Way, Kind[]> = {
  embedded: [...EVERYWHERE, 'close'],
  shared: [...EVERYWHERE, 'freeze', 'close'],
  connected: [...EVERYWHERE, 'broken connections', 'freeze', 'close'],
  nodes: [...EVERYWHERE, 'freeze', 'older disk', 'journal out of reach', 'close', 'empty disk'],
  home: [
    ...EVERYWHERE.filter((kind) => kind !== 'bucket out of reach'),
    'kill during the upload of a piece',
    'kill while a base is published',
    'kill within a transaction',
    'kill during a commit',
    'freeze',
    'older disk',
    'close',
    'empty disk',
    'all disks lost',
  ],
}

/** Another way has these, or the deterministic simulation has them hundreds of times in each run of CI. That cannot run shared directories. */
const COVERED: Record<Way, Kind[]> = {
  embedded: ['close'],
  shared: [],
  connected: ['freeze', 'close'],
  nodes: ['journal out of reach', 'close'],
  home: [...EVERYWHERE, 'freeze', 'older disk', 'close', 'empty disk'],
}

/** Returns the disturbances of the run's way, in a random order. Only a long simulation has all of them. */
export function disturbancesOf(run: Run, isLong: boolean): (() => Promise<void>)[] {
  const kinds = KINDS[run.way].filter((kind) => isLong || !COVERED[run.way].includes(kind))
  const drawn = kinds.map((kind) => ({ kind, rank: run.random(1000) }))
  return drawn
    .sort((one, other) => one.rank - other.rank)
    .map(({ kind }) => () => {
      run.count(kind)
      return DISTURBANCES[kind](run, run.pick(run.slots))
    })
}
