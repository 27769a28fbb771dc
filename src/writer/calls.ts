// The calls of a writer, each with the right that it needs. They run as a whole where the store is written, because what
// guards one against another is there.

import { Outcomes } from '../append/receipt.js'
import type { CheckedFilter } from '../arguments/filter.js'
import { checkFilters } from '../arguments/filter.js'
import { type CheckedRule, retentionRule } from '../arguments/retention.js'
import type { Cluster } from '../cluster/cluster.js'
import type { Forwarded } from '../cluster/forwarding.js'
import * as consumers from '../consume/managing.js'
import { fromNative, invalidArgument } from '../engine/errors.js'
import { runModel } from '../folds/running-model.js'
import { saveModel, saveState } from '../folds/saving.js'
import { compactHere } from '../forget/compact.js'
import { forgetHere, unforgetHere } from '../forget/delete.js'
import type { WritingStore } from '../lifecycle/parts.js'
import { parseJson } from '../platform.js'
import type { Right } from '../server/rights.js'
import type { StateKey } from '../state/saved-states.js'
import { deleteSnapshots } from '../state/snapshots.js'
import { setValues } from '../state/values.js'
import type { StoreStats } from '../types.js'
import type { Call, Writer } from './writer.js'

export interface CallKind {
  readonly right: Right
  /** A `long` call may wait for others. A `standing` one lasts until it is stopped, and keeps no process alive. */
  readonly lasts?: 'long' | 'standing'
}

interface Row extends CallKind {
  /** Whether it decides on what it reads, so that a node has to have all that other nodes have stored before the call. */
  readonly decides?: true
  run(open: WritingStore, given: never, call: never): Promise<unknown>
}

interface ModelStart {
  readonly key: StateKey
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly position: number
  readonly partial: boolean
}

function clusterOf({ cluster }: WritingStore): Cluster {
  if (cluster === undefined) throw invalidArgument('store', 'is no node of a cluster')
  return cluster
}

async function sync(
  { addon, cluster, queue, submissions }: WritingStore,
  _: undefined,
): Promise<void> {
  if (cluster !== undefined) {
    // An append of nothing has its outcome after all before it, when the copy has what the journal has.
    const outcomes = new Outcomes(await submissions.append(queue.pack([], {})))
    if (outcomes.failed) throw Object.assign(outcomes.error(), { written: false })
  }
  await addon.sync()
}

export const WRITER_CALLS = {
  append: {
    right: 'append',
    run: (open, submission: Uint8Array) => open.submissions.append(submission),
  },
  sync: { right: 'append', run: sync },
  catchUp: {
    right: 'read',
    lasts: 'long',
    run: async ({ cluster }, _: undefined) => cluster?.node.catchUp(),
  },
  cluster: {
    right: 'read',
    run: async ({ cluster, damagedNode }, _: undefined) => cluster?.stats() ?? damagedNode,
  },
  forward: { right: 'admin', run: (open, given: Forwarded) => clusterOf(open).judge(given) },
  savedPlace: { right: 'read', run: async ({ cluster }, _: undefined) => cluster?.savedPlace },
  noteBackup: {
    right: 'admin',
    run: (open, place: Cluster['savedPlace']) => clusterOf(open).noteBackup(place),
  },
  unsettled: {
    right: 'read',
    async run({ addon }, _: undefined) {
      const { syncedPosition, pendingBytes } = parseJson(await addon.stats()) as StoreStats
      return { syncedPosition, pendingBytes }
    },
  },
  setValues: { right: 'append', run: setValues },
  turn: {
    right: 'append',
    lasts: 'long',
    run: ({ turns }, key: string, call: Call<'go', void>) => turns.hold(key, call),
  },

  wouldForget: {
    right: 'read',
    lasts: 'long',
    run: (open, given: Parameters<typeof forgetHere>[1], call: Call) =>
      forgetHere(open, { ...given, append: null }, call),
  },
  forget: { right: 'admin', lasts: 'long', decides: true, run: forgetHere },
  unforget: { right: 'admin', lasts: 'long', decides: true, run: unforgetHere },
  compact: { right: 'admin', lasts: 'long', decides: true, run: compactHere },
  setRule: {
    right: 'admin',
    lasts: 'long',
    async run({ retention, cluster }, rule: CheckedRule) {
      // Programs set their rules at each start, also while the journal is away. A rule that is there as it is needs none.
      if (cluster?.node.failure === undefined) await cluster?.node.catchUp()
      await retention.set(retentionRule(rule))
    },
  },
  deleteRule: {
    decides: true,
    right: 'admin',
    lasts: 'long',
    run: ({ retention }, name: string) => retention.delete(name),
  },

  saveState: { right: 'append', run: saveState },
  deleteSnapshots: { right: 'append', lasts: 'long', decides: true, run: deleteSnapshots },
  runModel: { right: 'append', lasts: 'standing', run: runModel },
  beginModel: {
    right: 'append',
    lasts: 'long',
    run: ({ models }, { key, name, filters, position, partial }: ModelStart) =>
      models.begin(key, name, checkFilters(filters, 'over'), position, partial),
  },
  saveModel: { right: 'append', lasts: 'long', run: saveModel },
  touchModel: { right: 'append', run: ({ models }, key: StateKey) => models.records.touch(key) },
  refuseLostState: {
    right: 'read',
    async run(
      { models },
      { key, hasState }: { readonly key: StateKey; readonly hasState: boolean },
    ) {
      const loss = await models.lossOf(key, hasState)
      if (loss !== undefined) throw loss
    },
  },

  holdConsumer: { right: 'append', lasts: 'standing', run: consumers.hold },
  saveConsumer: { right: 'append', run: consumers.save },
  saveConsumers: { right: 'append', lasts: 'long', run: consumers.saveAll },
  awaitConsumer: { right: 'read', lasts: 'long', run: consumers.awaitPosition },
  getConsumer: { right: 'read', lasts: 'long', run: consumers.get },
  listParked: { right: 'read', lasts: 'long', run: consumers.parked },
  retryParked: { right: 'admin', lasts: 'long', decides: true, run: consumers.retry },
  skipParked: { right: 'admin', lasts: 'long', decides: true, run: consumers.skip },
  resetConsumer: { right: 'admin', lasts: 'long', decides: true, run: consumers.reset },
  deleteConsumer: { right: 'admin', lasts: 'long', decides: true, run: consumers.remove },
} as const satisfies Readonly<Record<string, Row>>

export type WriterCalls = typeof WRITER_CALLS

/** Gives the writer of a store that is written in this thread, or only read. */
export function ownWriter(openOf: () => WritingStore): Writer {
  return {
    isLinked: false,
    async call(name, given, call) {
      const { run, decides }: Row = WRITER_CALLS[name]
      const open = openOf()
      try {
        if (decides && open.cluster !== undefined) await open.cluster.node.catchUp()
        return (await run(open, given as never, (call ?? {}) as never)) as never
      } catch (error) {
        throw fromNative(error)
      }
    },
    beginClosing() {
      openOf().retention.close()
      openOf().cluster?.node.beginClosing()
    },
    async close() {
      const { cluster, submissions } = openOf()
      if (cluster !== undefined) await cluster.node.close()
      submissions.close()
    },
  }
}
