// @ts-check
// What is wrong with the store now, as `store.problems()` lists it.
import { to } from '../address.js'
import { getJson } from '../api.js'
import { h, showing } from '../dom.js'
import { visible } from '../format.js'
import { keepFresh } from '../fresh.js'

/** @import { Problem } from '../../src/types/problems.js' */

/** @param {Problem} problem */
export const isOfConsumer = ({ code }) => /^(CONSUMER|PROJECTION)_/.test(code)

/**
 * Whether it may be about a fold in memory instead, which the page of the consumers does not show.
 * @param {Problem} problem
 */
const mayBeOfFold = ({ code }) => code === 'RETENTION_HELD' || code === 'PROJECTION_STOPPED'

/**
 * The server's messages are written for programs. Where the console has a page for the matter, it uses that page's words.
 * @param {Problem} problem
 */
function adviceOn({ code, message, name = '' }) {
  if (code === 'DEAD_LETTERS')
    return `The consumer '${name}' has parked events. Read their errors under Consumers, fix the cause, and press Retry or Skip.`
  if (code === 'EVENTS_MISSED')
    return `The consumer '${name}' has missed events, which have expired, were lost to damage or cannot be decrypted. Make up for their work if necessary, and press Acknowledge under Consumers.`
  if (code === 'CONSUMER_PAUSED_MANUALLY')
    return `The consumer '${name}' is paused, and starts no events. To continue, press Resume under Consumers.`
  if (code === 'CONSUMER_STOPPED')
    return `The consumer '${name}' is not running, and events are waiting for it. Fix the error under Consumers, if it has one, and start its program. If it is no longer needed, remove it with the option --delete of the command 'tetralog consumers'.`
  return message
}

/**
 * @param {Problem} problem
 * @param {string[]} consumers The names of the consumers, which tell their problems from those of folds.
 */
function notice(problem, consumers) {
  const { code, name = '' } = problem
  const hasLink = mayBeOfFold(problem)
    ? consumers.includes(name)
    : code === 'DEAD_LETTERS' || code === 'EVENTS_MISSED' || isOfConsumer(problem)
  const tone = code === 'UNKNOWN' ? '' : hasLink ? 'warning' : 'bad'
  const link = hasLink && [' ', h('a', { href: to('consumers') }, 'Show the consumers')]
  return h('p', { class: `notice ${tone}` }, visible(adviceOn(problem)), link)
}

/**
 * Passes on the list after each poll. No view waits for it, because a part of the store that does not answer delays it
 * for seconds.
 * @param {(problems: Problem[], signal: AbortSignal) => unknown} show
 * @param {AbortSignal} signal
 */
export function watchProblems(show, signal) {
  const read = async (/** @type {AbortSignal} */ signal) =>
    void (await show(await getJson('problems', signal), signal))
  keepFresh('the store’s problems', read, signal)()
}

/** @param {AbortSignal} signal */
export function problemList(signal) {
  const place = h('div', { class: 'stack' })
  const show = showing(place, (/** @type {[Problem[], string[]]} */ [problems, consumers]) =>
    problems.map((one) => notice(one, consumers)),
  )
  watchProblems(async (problems, signal) => {
    /** @type {{ name: string }[]} */
    const consumers = problems.some(mayBeOfFold)
      ? await getJson('consumers', signal).catch(() => [])
      : []
    show([problems, consumers.map(({ name }) => name)])
  }, signal)
  return place
}
