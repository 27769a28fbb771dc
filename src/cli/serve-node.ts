// The options with which `serve` runs as a node of a cluster.

import { READS } from '../cluster/options.js'
import { plainLine } from '../files/plain-text.js'
import { checkedAddress } from '../remote/rpc/address.js'
import { entriesOf, TOKEN } from '../server/core/tokens.js'
import { readTexts } from '../server/core/watched-files.js'
import type { NodeLink, StoreOptions } from '../types/index.js'
import type { ServeOptions } from '../types/serving.js'
import { type Options, type OptionValues, UsageError, variable, wholeNumber } from './command.js'
import { JOURNAL, journalAt, journalOf } from './journals.js'

export const NODE = {
  ...JOURNAL,
  'journal-timeout': {
    type: 'string',
    value: 'MS',
    help: 'how long a call waits for an unavailable journal; default: 10000',
  },
  reads: {
    type: 'string',
    value: 'MODE',
    help: "'local' answers from this node's copy during an outage; default: 'current'",
  },
  'node-url': {
    type: 'string',
    value: 'URL',
    help: 'the address at which other nodes forward appends to this one, and clone it',
  },
  'node-token': {
    type: 'string',
    once: true,
    value: 'TOKEN',
    help: 'the admin token that all nodes share; default: TETRALOG_NODE_TOKEN',
  },
} as const satisfies Options

type NodeOptions = Pick<StoreOptions, 'journal' | 'journalTimeoutMs' | 'reads' | 'link'>

export async function nodeOptionsOf(
  values: OptionValues<typeof NODE>,
  tls: ServeOptions['tls'],
  database: string | undefined,
): Promise<NodeOptions> {
  if (database !== undefined && values.journal !== undefined)
    throw new UsageError('DIR is the URL of a database, which is the journal: leave out --journal')
  const journal = await (database === undefined ? journalOf(values) : journalAt(database, values))
  if (journal === undefined) {
    const passed = Object.keys(NODE).find((name) => name in values)
    if (passed === undefined) return {}
    throw new UsageError(`--${passed} is for a node of a cluster: pass --journal too`)
  }
  const journalTimeoutMs = wholeNumber(values['journal-timeout'], 'journal-timeout', 2 ** 31 - 1)
  const reads = READS.find((one) => one === (values.reads ?? 'current'))
  if (reads === undefined)
    throw new UsageError(`--reads must be 'current' or 'local', not '${values.reads}'`)
  const link = linkOf(values)
  if (link === undefined || tls?.ca === undefined) return { journal, journalTimeoutMs, reads, link }
  // The other nodes ask for a client certificate too.
  const [cert, key] = await readTexts([tls.cert, tls.key])
  return { journal, journalTimeoutMs, reads, link: { ...link, cert, key } }
}

function linkOf({
  'node-url': url,
  'node-token': passed,
}: OptionValues<typeof NODE>): NodeLink | undefined {
  if (url === undefined) {
    if (passed === undefined) return undefined
    throw new UsageError('--node-token goes with --node-url: pass the address of this node too')
  }
  try {
    checkedAddress(url, '--node-url', '')
  } catch {
    throw new UsageError(
      '--node-url must be the one address of this node, like http://10.0.0.1:2113, with no more than a host and a path',
    )
  }
  const token = passed === undefined ? variable('TETRALOG_NODE_TOKEN') : plainLine(passed)
  if (token === undefined || TOKEN.test(token)) return { url, token }
  throw new UsageError(
    `${passed === undefined ? 'TETRALOG_NODE_TOKEN' : '--node-token'} must be 16 to 512 letters, digits or ._~+/=-: 'openssl rand -hex 24' makes one`,
  )
}

/** Returns a warning if nodes with these options cannot forward appends to each other. */
export async function forwardingProblem(
  { token }: NodeLink,
  tokens: string | undefined,
): Promise<string | undefined> {
  const consequence =
    'Until then nodes cannot clone each other, and compete to write to the journal.'
  if (token === undefined) {
    return `This node has no token for the others: set the same --node-token or TETRALOG_NODE_TOKEN on all nodes. ${consequence}`
  }
  if (tokens === undefined) return undefined
  const { entries } = entriesOf((await readTexts([tokens])).join())
  if (entries.get(token) === 'admin') return undefined
  return `${tokens} does not give the nodes' token the permission 'admin': add a line for it. ${consequence}`
}
