// @ts-check
// What is wrong with the store now, as `store.problems()` lists it.
import { to } from '../address.js'
import { getJson } from '../api.js'
import { h, showing } from '../dom.js'
import { visible } from '../format.js'
import { keepFresh } from '../pulse.js'

/** @import { Problem } from '../../src/types/problems.js' */

const OF_CONSUMERS = /^(CONSUMER_|PROJECTION_|DEAD_LETTERS)/

/** @param {Problem} problem */
function notice({ code, message }) {
  const isOfConsumer = OF_CONSUMERS.test(code)
  const tone = code === 'UNKNOWN' ? '' : isOfConsumer ? 'warning' : 'bad'
  const link = isOfConsumer && [' ', h('a', { href: to('consumers') }, 'Show the consumers')]
  return h('p', { class: `notice ${tone}` }, visible(message), link)
}

/**
 * The list fills in later, because a part of the store that does not answer delays it for seconds.
 * @param {AbortSignal} signal
 */
export function problemList(signal) {
  const place = h('div', { class: 'stack' })
  const show = showing(place, (/** @type {Problem[]} */ problems) => problems.map(notice))
  const refresh = async () => show(await getJson('problems', signal))
  refresh().catch(() => {})
  keepFresh(refresh, signal)
  return place
}
