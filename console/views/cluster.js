// @ts-check
// The status of a node and its cluster.
import { h, showing } from '../dom.js'
import { counted, moment, number, visible } from '../format.js'
import { badge, card, table } from '../parts.js'
import { onBeat, pulse } from '../pulse.js'

/** @import { ClusterStats, NodeInfo, NodeProblem } from '../../src/types/cluster.js' */

/** An idle node polls its journal every second, so a shorter lag is normal. */
const LATE_MS = 3000

/** @type {Record<NodeProblem['reason'], string>} */
const PROBLEMS = {
  away: 'its journal is unavailable',
  shortened: 'its journal has lost entries',
  changed: 'its journal has changed',
  behind: 'it is too far behind',
  newer: 'it needs an upgrade',
  local: 'its disk has failed',
}

/** @param {NodeProblem | undefined} problem */
export function problemNotice(problem) {
  if (problem === undefined) return undefined
  return h(
    'p',
    { class: problem.reason === 'away' ? 'warning' : 'bad' },
    h('strong', {}, `This node cannot write: ${PROBLEMS[problem.reason]}.`),
    ` This page may be out of date. ${visible(problem.message)}`,
  )
}

/**
 * The cluster's card in the overview, which is updated after each poll.
 * @param {ClusterStats} first
 * @param {AbortSignal} signal
 */
export function clusterCard(first, signal) {
  const place = h('div')
  const show = showing(place, cardOf)
  const draw = () => {
    const { lagMs, ...rest } = pulse.stats?.cluster ?? first
    show({ ...rest, lagMs: lagMs < LATE_MS ? 0 : lagMs })
  }
  draw()
  onBeat(draw, signal)
  return place
}

/** @param {ClusterStats} cluster */
function cardOf(cluster) {
  const { journal, item, lag, lagMs, nodes, problem } = cluster
  const state = problem
    ? badge(
        PROBLEMS[problem.reason].replace(/^its? /, ''),
        problem.reason === 'away' ? 'warning' : 'bad',
      )
    : lagMs > 0
      ? badge('catching up', 'warning')
      : badge('up to date', 'good')
  const since =
    lagMs > 0 ? ` It was last up to date ${counted(Math.round(lagMs / 1000), 'second')} ago.` : ''
  /** @type {[string, string][]} */
  const columns = [
    ['Node', ''],
    ['State', 'state'],
    ['Saved entry', 'count'],
    ['Last report', 'count'],
  ]
  const rows = nodes.map((node) => rowOf(node, cluster))
  return card(
    'Cluster',
    state,
    table('Nodes', 'consumers nodes', columns, h('tbody', {}, rows)),
    h(
      'p',
      { class: 'card-foot' },
      `This node is at entry ${number(item)} of the journal ${visible(journal)}, with a lag of ${counted(lag, 'entry', 'entries')}.${since}`,
    ),
  )
}

/**
 * @param {NodeInfo} node
 * @param {ClusterStats} cluster
 */
function rowOf({ id, host, url, item, reportedAt, away }, { node, writer, problem }) {
  const isOwn = id === node
  // Reports come through the journal, so a node with a problem has no current reports of the others.
  const state = problem
    ? badge(isOwn ? 'cannot write' : 'unknown', isOwn ? 'warning' : 'plain')
    : away
      ? badge('unavailable', 'warning')
      : badge(id === writer ? 'wrote last' : 'up', 'good')
  return h(
    'tr',
    {},
    h(
      'th',
      { scope: 'row' },
      h('bdi', {}, visible(url ?? host)),
      h(
        'p',
        { class: 'faint' },
        `${isOwn ? 'This node, ' : ''}${visible(id.slice(0, 8))} on ${visible(host)}`,
      ),
    ),
    h('td', { class: 'state' }, state),
    h('td', { class: 'count', 'data-label': 'Saved entry' }, number(item)),
    h('td', { class: 'count report', 'data-label': 'Last report' }, moment(reportedAt)),
  )
}
