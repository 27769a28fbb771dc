import { Readable } from 'node:stream'
import type { Store } from '../../store.js'
import type { NodeInfo } from '../../types/index.js'
import { reportedNodes, runningNode, savedIndexOf } from '../cluster/status.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { WRITTEN_STORE, withReader, withWriter } from '../stores.js'
import { type Cell, writeList } from '../table.js'

export const nodes = command({
  summary: 'list the nodes of a cluster, or remove a dead one',
  usage: 'DIR',
  options: {
    remove: {
      type: 'string',
      value: 'ID',
      help: 'remove this node; the start of its id is enough',
    },
    ...OUTPUT,
    ...WRITTEN_STORE,
  },
  examples: [
    'tetralog nodes data',
    'tetralog nodes https://one.example.com:2113 --remove 3fa85f64',
  ],
  notes: `The cluster no longer keeps journal entries for a removed node. Delete its directory too, because
later erasures do not reach it.`,
  manual: ['docs/operating/cluster.md'],
  async run(call) {
    const { args, values, terminal } = call
    const { remove } = values
    if (remove === '') throw new UsageError('--remove is empty: pass the id of a node')
    const nodesOf = async (store: Store): Promise<readonly NodeInfo[]> => {
      const running = await runningNode(store)
      // With a database for DIR, this command is a node itself.
      const own = call.database && running?.node
      if (running !== undefined) return running.nodes.filter(({ id }) => id !== own)
      if ((await savedIndexOf(store)) !== undefined) return reportedNodes(store)
      throw new Error(`${args[0]} is not a cluster node`)
    }
    if (remove === undefined) {
      const headings = ['node', 'state', 'entry', 'reported', 'address']
      await writeList(terminal, headings, Readable.from(await withReader(call, nodesOf)), cellsOf)
      return undefined
    }
    await withWriter(call, false, async (store) => {
      const [node, other] = (await nodesOf(store)).filter(({ id }) => id.startsWith(remove))
      if (node === undefined || other !== undefined) {
        const found = other === undefined ? 'no node has' : 'several nodes have'
        throw new Error(`${found} an id that starts with '${remove}': 'tetralog nodes' lists them`)
      }
      await store.removeNode(node.id)
      await terminal.result(`The node ${node.id} was removed`, { removed: node.id })
    })
    return undefined
  },
})

function cellsOf({ id, away, item, reportedAt, url, host }: NodeInfo): Cell[] {
  return [
    id.slice(0, 8),
    away ? 'away' : 'up',
    item,
    new Date(reportedAt).toISOString(),
    url ?? host,
  ]
}
