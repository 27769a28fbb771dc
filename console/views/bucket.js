// @ts-check
// The state of the continuous backup.
import { h } from '../dom.js'
import { number, visible } from '../format.js'

/** @import { BucketStats } from '../../src/types/uploads.js' */

/** @param {BucketStats['problem']} problem */
export function bucketNotice(problem) {
  if (problem === undefined) return undefined
  return h(
    'p',
    { class: problem.reason === 'unreachable' ? 'warning' : 'bad' },
    h('strong', {}, 'The backup is falling behind.'),
    ` ${visible(problem.message)}`,
  )
}

/**
 * The name, value and note of its tile in the overview.
 * @param {BucketStats} bucket
 * @returns {[string, string, string]}
 */
export const bucketTile = ({ position, lagMs }) => [
  'Backup',
  lagMs === 0 ? 'up to date' : `${number(Math.ceil(lagMs / 1000))} s behind`,
  position < 0 ? 'no event uploaded' : `up to position ${number(position)}`,
]
