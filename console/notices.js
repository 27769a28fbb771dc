// @ts-check
// The notices above every view: why it may be out of date, and what has changed behind it.
import { showAgain } from './address.js'
import { isDamage, isOutage } from './api.js'
import { h, part, showing } from './dom.js'
import { visible } from './format.js'
import { stale } from './fresh.js'
import { messageOf } from './parts.js'
import { pulse } from './pulse.js'
import { session, signOut } from './session.js'
import { bucketNotice } from './views/backups.js'
import { problemNotice } from './views/cluster.js'

/** @typedef {[lead: string, rest: string, isDismissible?: boolean]} Notice */

/** @type {string | undefined} The id of the store that the server had before its present one. */
let formerStore

const drawNotices = showing(part('connection'), (/** @type {Notice[]} */ all) =>
  all.map(([lead, rest, isDismissible]) =>
    h(
      'p',
      {},
      h('strong', {}, lead),
      ` ${rest}`,
      isDismissible && h('button', { type: 'button', click: dismiss }, 'Dismiss'),
    ),
  ),
)

/** @param {{ node?: Parameters<typeof problemNotice>[0], bucket?: Parameters<typeof bucketNotice>[0] }} problems */
const problemsNotice = ({ node, bucket }) => problemNotice(node) ?? bucketNotice(bucket)
const drawProblems = showing(part('problem'), problemsNotice)

/** @param {string} id */
export function noteFormerStore(id) {
  formerStore = id
}

async function dismiss() {
  formerStore = undefined
  if (session.reason === undefined) return showNotices()
  // The reason is given for as long as the browser sends the refused cookie.
  await signOut().then(showAgain, showNotices)
}

/** @returns {Notice[]} */
function ofStaleness() {
  const { error } = pulse
  if (error !== undefined) {
    const what = isOutage(error) ? 'The connection to the server is lost.' : messageOf(error)
    return [[what, 'This page may be out of date. Trying again…']]
  }
  return [...stale.values()].map(({ subject, error }) => [
    `${isDamage(error) ? 'The store is damaged. ' : ''}The console could not refresh ${subject}.`,
    `This page may be incomplete or out of date. ${messageOf(error)}`,
  ])
}

export function showNotices() {
  const isShown = session.right !== null
  const notices = ofStaleness()
  if (formerStore !== undefined) {
    const rest = `It had the store ${formerStore} before. This page shows only the new one.`
    notices.push(['The server now has another store.', rest, true])
  }
  if (session.reason !== undefined)
    notices.push(['You are no longer signed in.', visible(session.reason), true])
  drawNotices(isShown ? notices : [])
  const stats = isShown ? pulse.stats : undefined
  drawProblems({ node: stats?.cluster?.problem, bucket: stats?.bucket?.problem })
}
