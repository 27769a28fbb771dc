// @ts-check
// The button that pauses or resumes a consumer.
import { attempt, isAdmin } from '../actions.js'
import { send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h } from '../dom.js'
import { visible } from '../format.js'

/**
 * @param {{ name: string, pausedAt?: string }} consumer
 * @param {import('./parked.js').Controls['act']} act
 */
export function pauseButton({ name, pausedAt }, act) {
  if (!isAdmin()) return undefined
  const [label, action] = pausedAt === undefined ? ['Pause', 'pause'] : ['Resume', 'resume']
  const change = () =>
    attempt('the consumer', `${action}d`, async () => {
      await send('POST', `consumers/${encodeURIComponent(name)}/${action}`, {})
      return `The consumer '${visible(name)}' is ${action}d.`
    })
  const button = {
    type: 'button',
    // Both have one id, so that the focus stays on the button.
    id: encodeURIComponent(JSON.stringify(['pause', name])),
    'aria-label': `${label} ${visible(name)}`,
    click: async () => (action === 'resume' || (await confirmPause(name))) && act(change),
  }
  return h('button', button, label)
}

/** @param {string} name */
function confirmPause(name) {
  return confirmed(
    'Pause this consumer?',
    ['Cancel', 'Pause the consumer'],
    h(
      'p',
      {},
      'The consumer ',
      h('bdi', {}, visible(name)),
      ' will start no events, retries or timers until it is resumed, even after a restart. Running handlers will finish.',
    ),
  )
}
