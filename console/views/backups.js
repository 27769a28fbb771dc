// @ts-check
// The state of the continuous backups of the store and its vault.
import { getJson } from '../api.js'
import { h, showing } from '../dom.js'
import { number, visible } from '../format.js'
import { keepFresh } from '../fresh.js'
import { badge, messageOf, terms } from '../parts.js'
import { onBeat, pulse } from '../pulse.js'

/** @import { Stats } from '../api.js' */
/** @import { BucketStats } from '../../src/types/uploads.js' */
/** @typedef {Pick<BucketStats, 'lagMs' | 'problem'>} Uploads */
/** @typedef {{ id: string, backup: 'bucket' | 'journal' | 'none' | 'unknown', bucket?: Uploads }} Vault */
/** @typedef {[state: string, tone: Parameters<typeof badge>[1], note: string]} Status */

const TIMEOUT_MS = 15_000
const NEEDED = 'Encrypted events cannot be read without the vault and the master keys.'
/** @type {Status} */
const REPLICATED = ['replicated', 'plain', 'It is a cluster node, and has no bucket of its own.']

/** @param {NonNullable<BucketStats['problem']>} problem */
const toneOf = ({ reason }) => (reason === 'unreachable' ? 'warning' : 'bad')

/** @param {BucketStats['problem']} problem */
export function bucketNotice(problem) {
  if (problem === undefined) return undefined
  return h(
    'p',
    { class: toneOf(problem) },
    h('strong', {}, 'The backup is falling behind.'),
    ` ${visible(problem.message)}`,
  )
}

/**
 * The card in the overview of a store that has a bucket or a vault. It never waits for the vault, which may be
 * unavailable.
 * @param {Stats} first
 * @param {AbortSignal} signal
 */
export function backupsCard(first, signal) {
  const place = h('div', { class: 'stack' })
  const show = showing(place, cardOf)
  /** @type {Status | undefined} */
  let vault
  let mayHaveVault = true
  function draw() {
    const stats = pulse.stats ?? first
    show((stats.bucket ?? vault) && { store: ofStore(stats), vault })
  }
  async function readVault() {
    try {
      const found = await getJson(
        'vault',
        AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
      )
      mayHaveVault = found.vault !== null
      vault = mayHaveVault ? ofVault(found.vault, pulse.stats ?? first) : undefined
    } catch (error) {
      if (mayHaveVault)
        vault = ['unknown', 'warning', `The console could not check for one. ${messageOf(error)}`]
    }
    draw()
  }
  draw()
  onBeat(draw, signal)
  keepFresh('the vault’s backup', readVault, signal)()
  return place
}

/** @param {{ store: Status, vault: Status | undefined } | undefined} backups */
function cardOf(backups) {
  if (backups === undefined) return undefined
  const line = (/** @type {Status} */ [state, tone, note]) => [badge(state, tone), ` ${note}`]
  return h(
    'section',
    { class: 'card backups', 'aria-label': 'Backups' },
    terms([
      ['Store backup', line(backups.store)],
      backups.vault !== undefined && ['Vault backup', line(backups.vault)],
    ]),
  )
}

/**
 * @param {Uploads} uploads
 * @param {string} note
 * @returns {Status}
 */
function ofUploads({ lagMs, problem }, note) {
  const lag = `${number(Math.ceil(lagMs / 1000))} s behind`
  if (problem) return [lagMs === 0 ? 'failing' : `failing, ${lag}`, toneOf(problem), note]
  return lagMs === 0 ? ['up to date', 'good', note] : [lag, 'plain', note]
}

/**
 * @param {Stats} stats
 * @returns {Status}
 */
function ofStore({ bucket, cluster, readOnly }) {
  if (bucket !== undefined) {
    const events =
      bucket.position < 0
        ? 'No events are known to be'
        : `Events up to position ${bucket.position} are`
    return ofUploads(bucket, `${events} in the bucket.`)
  }
  if (readOnly)
    return [
      'unknown',
      'plain',
      'A read-only server cannot see uploads. Run “tetralog info” on the store while its writer runs.',
    ]
  return cluster ? REPLICATED : ['no bucket', 'plain', 'Backups to directories are not shown here.']
}

/**
 * @param {Vault} vault
 * @param {Stats} store
 * @returns {Status}
 */
function ofVault({ id, backup, bucket }, store) {
  if (bucket !== undefined) {
    const note = 'Master keys are never uploaded, so keep a copy of them elsewhere.'
    return ofUploads(bucket, visible(bucket.problem?.message ?? note))
  }
  if (backup === 'journal') return REPLICATED
  if (backup === 'unknown') {
    const advice = `This server cannot see the vault’s uploads. Run “tetralog info” on the vault while it is open. Its id is ${id}.`
    return ['unknown', 'plain', `${advice} ${NEEDED}`]
  }
  return store.bucket || store.cluster
    ? [
        'no bucket',
        'bad',
        `${NEEDED} Give the vault a bucket, so that it survives the loss of its machine.`,
      ]
    : ['no bucket', 'plain', `${NEEDED} Back up the vault after the store.`]
}
