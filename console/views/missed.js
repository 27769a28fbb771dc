// @ts-check
// The events that a consumer has missed, and the button that acknowledges them.
import { adminHint, attempt, isAdmin } from '../actions.js'
import { send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h } from '../dom.js'
import { counted, visible } from '../format.js'

/** @import { ConsumerInfo } from '../../src/types/consumers.js' */

/**
 * @param {Pick<ConsumerInfo, 'name' | 'missed' | 'lossMark'>} consumer
 * @param {import('./parked.js').Controls['act']} act
 */
export function missedText({ name, missed, lossMark }, act) {
  const events = counted(missed, 'event')
  if (lossMark === undefined) return `${events}, acknowledged`
  const path = `consumers/${encodeURIComponent(name)}/acknowledge-missed`
  const acknowledge = () =>
    attempt('the loss', 'acknowledged', async () => {
      const now = await send('POST', path, { lossMark })
      return now.lossMark === undefined
        ? `The loss of ${events} is acknowledged.`
        : 'The consumer has missed more events since, so the loss stays listed.'
    })
  const button = {
    type: 'button',
    id: encodeURIComponent(JSON.stringify(['acknowledge', name])),
    'aria-label': `Acknowledge the missed events of ${visible(name)}`,
    click: async () => (await confirmLoss(name, events)) && act(acknowledge),
  }
  return [
    h('span', { class: 'strong error' }, events),
    ' ',
    isAdmin() ? h('button', button, 'Acknowledge') : adminHint('acknowledge'),
  ]
}

/**
 * @param {string} name
 * @param {string} events
 */
function confirmLoss(name, events) {
  return confirmed(
    `Acknowledge the loss of ${events}?`,
    ['Keep it listed', 'Acknowledge the loss'],
    h(
      'p',
      {},
      'The consumer ',
      h('bdi', {}, visible(name)),
      ' will never handle events that have expired, were lost to damage or cannot be decrypted. This only ends the problem, until it misses another.',
    ),
  )
}
