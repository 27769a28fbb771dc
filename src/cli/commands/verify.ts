import { tmpdir } from 'node:os'
import { readBucketRecord } from '../../bucket/record.js'
import { bucketSettings } from '../../bucket/store/options.js'
import { bucketReason } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { tryRestore } from '../../open/bucket/inspection.js'
import { contextOf, type Store } from '../../store.js'
import type { Damage, LostEvents, VerifyReport } from '../../types/index.js'
import { bucketOf, withBucketFlags } from '../buckets.js'
import { command, DAMAGED, type Invocation, OUTPUT } from '../command.js'
import { causeOf } from '../flag-names.js'
import { integrityOf, readSince, SINCE, withKeyAdvice } from '../keys.js'
import { STORE, withOwnCopy } from '../stores.js'
import { counted, eventsOfEntities, grouped, type Terminal } from '../terminal.js'
import { vaultNote } from '../vault-note.js'

export const verify = command({
  summary: 'check every byte of a store for damage',
  usage: 'DIR',
  options: {
    entity: {
      type: 'string',
      short: 'e',
      value: 'NAME',
      help: 'verify the events of this entity only',
    },
    ...SINCE,
    ...OUTPUT,
    ...STORE,
  },
  examples: [
    'tetralog verify data',
    'tetralog verify backup && echo intact',
    'tetralog verify data --keys keys --since monday.head',
  ],
  notes: `The exit code is ${DAMAGED} if something is damaged, forged or without its MAC, or if the log does
not extend the head in --since.

With the store's bucket, it also restores the backup into a temporary folder, and exits with ${DAMAGED} if
that fails. The folder needs as much room as DIR. Set TMPDIR to choose its disk.

Without the keys of a protected store, no MAC is checked. A note on stderr says so. Another note
reminds you to back up the vault, if the store has encrypted events (with --entity: if that entity
has).`,
  manual: ['docs/operating/repair.md', 'docs/guides/tamper-evidence.md'],
  async run(call) {
    const { terminal, signal, values } = call
    const { entity } = values
    const since = await readSince(values)
    terminal.stopWhenOutputCloses()
    const result = await withOwnCopy(call, async (store) => {
      const report = await store.verify({ entity, since, signal, onProgress: terminal.progress })
      const bucket = report.ok && entity === undefined ? await checkBucket(call, store) : undefined
      return { report, bucket, note: report.ok ? await vaultNote(store, entity) : undefined }
    }).catch((error: unknown) => writeRefusal(terminal, error))
    if (result === undefined) return DAMAGED
    const { report, bucket, note } = result
    const ok = report.ok && bucket?.problem === undefined
    if (!terminal.isTable) await terminal.line(stringifyJson({ ...report, ok, bucket }))
    else await writeReport(terminal, report, since !== undefined)
    if (terminal.isTable && bucket !== undefined)
      await terminal.text(
        bucket.problem ??
          `${bucket.url} restores ${bucket.position === -1 ? 'a store without events' : `everything up to position ${bucket.position}`}`,
      )
    if (note !== undefined) terminal.note(note)
    if (report.authenticated === 0 && report.events > 0 && integrityOf(values) === undefined)
      terminal.note("No MAC was checked: that needs the store's keys, in --keys or TETRALOG_KEYS.")
    return ok ? undefined : DAMAGED
  },
})

/** Tries a restore if --bucket is passed, or if TETRALOG_BUCKET names the prefix to which this directory uploads. */
async function checkBucket({ values, signal, terminal }: Invocation<typeof STORE>, store: Store) {
  const [context, given] = [contextOf(store, 'verify'), bucketOf(values)]
  if (given === undefined || context.path === undefined) return undefined
  const { location } = bucketSettings(given, 'options.bucket')
  const url = location.label
  const recorded = (await readBucketRecord(context.path))?.url
  if (values.bucket === undefined && recorded !== url) return undefined
  const head = await store.head()
  try {
    const { position } = await tryRestore(context, location, tmpdir(), {
      signal,
      onProgress: terminal.progress,
    })
    if (recorded && recorded !== url)
      terminal.note(`The store uploads to ${recorded}, not to ${url}.`)
    if (position < head)
      terminal.note(
        position < 0
          ? `The backup is behind: it has no events, and the store ends at position ${head}.`
          : `The backup is behind: it ends at position ${position}, and the store at ${head}.`,
      )
    return { url, position }
  } catch (error) {
    if (!['missing', 'diverged'].includes(bucketReason(error) ?? '')) throw error
    return { url, problem: `The backup cannot be restored. ${withBucketFlags(error)}` }
  }
}

async function writeReport(terminal: Terminal, report: VerifyReport, hasHead: boolean) {
  const { ok, events, authenticated, damage, lost } = report
  if (ok) {
    const macs = authenticated ? `; ${counted(authenticated, 'MAC matches', 'MACs match')}` : ''
    const head = hasHead ? '; the log extends the head' : ''
    await terminal.line(
      `${eventsOfEntities(report)} ${events === 1 ? 'is' : 'are'} whole${macs}${head}`,
    )
  } else await writeDamage(terminal, damage)
  if (lost !== undefined) await writeLostEvents(terminal, lost)
}

/** Reports the failures that come without a report: those of opening the store with keys, and of comparing it with the head. */
async function writeRefusal(terminal: Terminal, error: unknown): Promise<undefined> {
  const cause = causeOf(error)
  if (cause?.code === 'ERR_CHECKPOINT_DIVERGED')
    await terminal.result(cause.message, { ok: false, diverged: cause.message })
  else if (cause?.code === 'ERR_KEY' && cause.reason === 'unprotected')
    await terminal.result(withKeyAdvice(cause.message, cause), {
      ok: false,
      unprotected: cause.message,
    })
  else if (cause?.code !== 'ERR_CORRUPT') throw error
  else if (terminal.isTable) await writeDamage(terminal, cause.damage)
  else await terminal.line(stringifyJson({ ok: false, damage: cause.damage }))
}

/** The text output lists at most this many damaged places, ranges or names. The JSON has all. */
const MAX_LISTED = 50

function listed(items: readonly string[]): string {
  const more = items.length - MAX_LISTED
  return items.slice(0, MAX_LISTED).join(', ') + (more > 0 ? ` and ${grouped(more)} more` : '')
}

export function positionsOf(ranges: LostEvents['ranges']): string {
  const texts = ranges.map(({ from, to }) => (from === to ? `${from}` : `${from} to ${to}`))
  const isOne = ranges.length === 1 && ranges[0]?.from === ranges[0]?.to
  return `${isOne ? 'position' : 'positions'} ${listed(texts)}`
}

export async function writeLostEvents(terminal: Terminal, lost: LostEvents): Promise<void> {
  const { events, ranges, entities, unattributed } = lost
  await terminal.text(`lost: ${counted(events, 'event', 'events')} at ${positionsOf(ranges)}`)
  if (entities.length > 0) await terminal.text(`lost: events of ${listed(entities)}`)
  if (unattributed > 0) {
    await terminal.text(
      `lost: ${counted(unattributed, 'event whose entity is', 'events whose entities are')} unknown`,
    )
  }
}

export async function writeDamage(terminal: Terminal, damage: readonly Damage[]): Promise<void> {
  for (const { file, segment, offset, reason, positions, entities, tampered } of damage.slice(
    0,
    MAX_LISTED,
  )) {
    const named = file ?? (segment === 0 ? 'MANIFEST' : `segment ${segment}`)
    const where = segment === 0 ? named : `${named}, byte ${offset}`
    const what = positions === undefined ? '' : `, ${positionsOf([positions])}`
    const whose = entities.length === 0 ? '' : `, of ${entities.slice(0, 5).join(', ')}`
    await terminal.text(`${tampered ? 'tampered' : 'damaged'}: ${where}: ${reason}${what}${whose}`)
  }
  const more = damage.length - MAX_LISTED
  if (more > 0) await terminal.text(`damaged: ${counted(more, 'more place', 'more places')}`)
}
