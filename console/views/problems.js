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
 * The server's messages are written for programs. Where the console has buttons for the remedy, it names those instead.
 * @param {string} name
 */
const parkedAdvice = (name) =>
  `The consumer '${name}' has parked events. Read their errors under Consumers, fix the cause, and press Retry or Skip.`

/** @param {Problem} problem */
function notice(problem) {
  const { code, message, name = '' } = problem
  const isParked = code === 'DEAD_LETTERS'
  const hasLink = isParked || isOfConsumer(problem)
  const tone = code === 'UNKNOWN' ? '' : hasLink ? 'warning' : 'bad'
  const link = hasLink && [' ', h('a', { href: to('consumers') }, 'Show the consumers')]
  return h('p', { class: `notice ${tone}` }, visible(isParked ? parkedAdvice(name) : message), link)
}

/**
 * Passes on the list after each poll. No view waits for it, because a part of the store that does not answer delays it
 * for seconds.
 * @param {(problems: Problem[]) => void} show
 * @param {AbortSignal} signal
 */
export function watchProblems(show, signal) {
  const read = async (/** @type {AbortSignal} */ signal) => show(await getJson('problems', signal))
  keepFresh('the store’s problems', read, signal)()
}

/** @param {AbortSignal} signal */
export function problemList(signal) {
  const place = h('div', { class: 'stack' })
  watchProblems(
    showing(place, (/** @type {Problem[]} */ problems) => problems.map(notice)),
    signal,
  )
  return place
}
