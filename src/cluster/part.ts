// Replicates a store among nodes through a journal in PostgreSQL or NATS (journals/). cluster.ts explains how.
//
// What must stay true: a node writes only what is in its journal, and the base and the entries after it are the whole
// store. See docs/internals/cluster.md.

import type { WriterContext } from '../core/context.js'
import { invalidArgument } from '../core/errors/coded-error.js'
import type { Part } from '../core/part.js'
import { allowLimited, handle, handleOnce } from '../core/part.js'
import { DEFAULT_VAULT, FORWARD, NOTE_DEFAULT_VAULT, REMOVE_NODE } from './calls.js'
import { type Cluster, damagedNode, ownCluster } from './cluster.js'
import { notCurrent } from './errors.js'
import { CALL_ROLL, CATCH_UP, CLUSTER_STATS, NOTE_BACKUP, SAVED_INDEX } from './interface/calls.js'
import { withVaultProblem } from './interface/default-vault.js'
import { answerForwarded, FORWARD_PULL } from './pull-forwarder.js'
import { removeNodeHere } from './removal.js'

function requireCluster(context: WriterContext): Cluster {
  const cluster = ownCluster(context)
  if (cluster === undefined) throw invalidArgument('store', 'is not a cluster node')
  return cluster
}

export const CLUSTER: Part = {
  handlers: [
    handle(CATCH_UP, async (context, purpose) => {
      const node = ownCluster(context)?.node
      if (purpose !== 'read') return node?.catchUp()
      const problem = damagedNode(context)?.problem
      if (problem) throw notCurrent(new Error(problem.message))
      return node?.catchUpToRead()
    }),
    handle(CLUSTER_STATS, (context) =>
      withVaultProblem(context, ownCluster(context)?.stats() ?? damagedNode(context)),
    ),
    handle(SAVED_INDEX, async (context) => ownCluster(context)?.savedIndex),
    handle(NOTE_BACKUP, (context, appliedIndex) =>
      requireCluster(context).noteBackup(appliedIndex),
    ),
    handle(CALL_ROLL, async (context) => ownCluster(context)?.callRoll() ?? false),
    handle(FORWARD, (context, forwarded) => requireCluster(context).validate(forwarded)),
    handle(FORWARD_PULL, (context, request, call) =>
      answerForwarded(context, requireCluster(context), request, call.signal),
    ),
    handle(NOTE_DEFAULT_VAULT, ({ state }, isDefault) =>
      state.set('node', DEFAULT_VAULT, isDefault ? Uint8Array.of(1) : undefined, -1),
    ),
    handleOnce(REMOVE_NODE, (context, id, effect) =>
      removeNodeHere(requireCluster(context).members, id, effect),
    ),
  ],
  limitedHandlers: [allowLimited(CATCH_UP)],
  beginClosing: (context) => ownCluster(context)?.node.beginClosing(),
  close: (context) => ownCluster(context)?.node.close(),
}
