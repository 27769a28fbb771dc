// Logs events of the process and the store for `serve`. Requests are logged by the server's thread.
import process from 'node:process'
import { CLUSTER_STATS } from '../cluster/interface/calls.js'
import { clusterChanges } from '../core/health/telemetry.js'
import { now } from '../core/loop/platform.js'
import { Task } from '../core/loop/task.js'
import { within } from '../core/loop/time.js'
import type { Logger } from '../server/program/logger.js'
import { contextOf, type Store } from '../store.js'
import type { ClusterChange, ClusterStats } from '../types/index.js'

const POLL_MS = 500
/** A slow poll is followed by a pause of this many times its length, up to `MAX_POLL_MS`. */
const PAUSE_FACTOR = 4
const MAX_POLL_MS = 5000
const LAST_POLL_MS = 5000

/**
 * Logs process warnings, which Node.js would print as plain text, and the start of a clone. Returns a function that stops
 * this.
 */
export function logProcess(logger: Logger): () => void {
  const printers = process.listeners('warning')
  const onWarning = ({ code, name, message }: NodeJS.ErrnoException): void =>
    logger.log('warn', 'warning', { code: code ?? name, message })
  const onChange = (message: unknown): void => {
    const { change, node } = message as ClusterChange
    if (change === 'cloning') logger.log('info', 'cloning', { from: node })
  }
  process.removeAllListeners('warning').on('warning', onWarning)
  clusterChanges.subscribe(onChange)
  return () => {
    clusterChanges.unsubscribe(onChange)
    process.off('warning', onWarning)
    for (const printer of printers) process.on('warning', printer)
  }
}

/**
 * Logs deletions and changes in the cluster until the returned function is called. It polls, because another thread, process
 * or node may make them.
 */
export async function logStore(store: Store, logger: Logger): Promise<() => Promise<void>> {
  const checks = [deletionCheck(store, logger), clusterCheck(store, logger)]
  // Errors are ignored, because the next check finds whatever this one missed.
  const check = () => Promise.allSettled(checks.map((one) => one()))
  const poll = async (): Promise<number> => {
    const start = now()
    await check()
    return Math.min(POLL_MS + PAUSE_FACTOR * (now() - start), MAX_POLL_MS)
  }
  const task = new Task({ keeps: 'process', backoff: [POLL_MS, MAX_POLL_MS] })
  const polling = task.run(poll, await poll())
  return async () => {
    task.stop()
    await within(LAST_POLL_MS, polling.then(check), undefined)
  }
}

function deletionCheck(store: Store, logger: Logger): () => Promise<void> {
  const { session } = contextOf(store, 'deletions')
  // Nothing else reads through this store, and the log must not depend on a node's journal.
  session.readsOwnCopy = true
  let known: { readonly epoch: number; readonly ids: ReadonlySet<string> } | undefined
  return async () => {
    if (!logger.isEnabled('info')) return
    // This call makes a read-only store refresh its deletion epoch.
    await store.head()
    const epoch = session.native.deletionEpoch
    if (epoch === known?.epoch) return
    const ids = new Set<string>()
    for await (const { id, kind, events, entities, by } of store.deletions()) {
      if (kind === 'retention') continue
      ids.add(id)
      if (known?.ids.has(id) === false)
        logger.log('info', 'deletion', { kind, id, events, entities, by })
    }
    for (const id of known?.ids ?? [])
      if (!ids.has(id)) logger.log('info', 'deletion', { kind: 'undelete', id })
    known = { epoch, ids }
  }
}

function clusterCheck(store: Store, logger: Logger): () => Promise<void> {
  const { info, writer } = contextOf(store, 'stats')
  let known: Pick<ClusterStats, 'nodes' | 'problem'> = { nodes: [], problem: undefined }
  return async () => {
    const cluster = info.isNode ? await writer.call(CLUSTER_STATS, undefined) : undefined
    if (cluster === undefined) return
    const { problem, item, nodes } = cluster
    if (problem?.reason !== known.problem?.reason) {
      if (problem === undefined) logger.log('info', 'replication-resumed', { item })
      else logger.log('error', 'replication-stopped', { item, ...problem })
    }
    for (const { id: node, url, away } of nodes) {
      if (node === cluster.node || away === known.nodes.find(({ id }) => id === node)?.away)
        continue
      if (away) logger.log('warn', 'node-down', { node, url })
      else logger.log('info', 'node-up', { node, url })
    }
    for (const { id: node, url } of known.nodes)
      if (!nodes.some(({ id }) => id === node)) logger.log('info', 'node-removed', { node, url })
    known = cluster
  }
}
