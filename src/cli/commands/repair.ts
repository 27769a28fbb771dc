import { foreignFileAdvice } from '../../core/close.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { directoryOf } from '../../files/directory.js'
import { repairOptions } from '../../open/options.js'
import { repair as repairStore } from '../../open/repair.js'
import type { LostValue, RepairReport } from '../../types/index.js'
import { BUCKET, NO_BUCKET, writerBucketOf } from '../buckets.js'
import { command, DAMAGED, OUTPUT } from '../command.js'
import { integrityOf, KEYS } from '../keys.js'
import { counted, grouped, type Terminal } from '../terminal.js'
import { positionsOf, writeDamage, writeLostEvents } from './verify.js'

export const repair = command({
  summary: 'repair a damaged store, or preview the repair',
  usage: 'DIR',
  needsFiles: true,
  options: {
    yes: { type: 'boolean', short: 'y', help: 'repair the store, instead of only previewing it' },
    cut: {
      type: 'boolean',
      help: 'end the log at the first damage, and drop the intact events after it',
    },
    ...BUCKET,
    ...NO_BUCKET,
    ...OUTPUT,
    ...KEYS,
  },
  examples: ['tetralog repair data', 'tetralog repair data --bucket s3://acme/shop --yes'],
  notes: `No process may have the store open for writing. Intact events keep their positions, and stubs
replace the lost ones. The originals of all changed files are kept in 'damaged/'.

A store that has a bucket needs --bucket, which first fetches the damaged segments from there. With
--no-bucket their events are given up instead, and a prefix that has them then refuses the directory.

Without --yes, the exit code is ${DAMAGED} if there is something to repair.`,
  manual: ['docs/operating/repair.md'],
  async run({ args, values, terminal, signal }) {
    const dryRun = values.yes !== true
    if (dryRun) terminal.stopWhenOutputCloses()
    const { keys, legacy } = integrityOf(values) ?? {}
    const options = { cut: values.cut, signal, onProgress: terminal.progress }
    const report = await repairStore(
      directoryOf(args[0] as string),
      repairOptions({ ...options, dryRun, bucket: writerBucketOf(values), keys, legacy }),
    )
    const { damage, steps, lost, kept, foreignFile } = report
    if (foreignFile !== undefined) terminal.note(foreignFileAdvice(foreignFile))
    if (!terminal.isTable) await terminal.line(stringifyJson(report))
    else if (damage.length === 0 && steps.length === 0) await terminal.line('Nothing is damaged')
    else {
      await writeDamage(terminal, damage)
      for (const { action, file } of steps) await terminal.text(`${action}: ${file}`)
      await writeLosses(terminal, report)
      if (lost.deletionsSince !== undefined) {
        const since = lost.deletionsSince.toISOString()
        await terminal.line(
          `Deletions since ${since} may be lost: look for what was deleted since, and delete it again`,
        )
      }
      if (lost.signedHeadsFrom !== undefined) {
        await terminal.line(
          `Signed heads that cover position ${lost.signedHeadsFrom} do not verify after the repair: tell their holders, and sign under a new name`,
        )
      }
      if (kept !== undefined) await terminal.text(`The old files are in ${kept}`)
      if (dryRun) await terminal.line("Run this with '--yes' to do it")
    }
    if (terminal.isTable) await writeLostValues(terminal, lost.values ?? [])
    return dryRun && steps.length > 0 ? DAMAGED : undefined
  },
})

async function writeLosses(
  terminal: Terminal,
  { dryRun, events, lost }: RepairReport,
): Promise<void> {
  const [has, loses] = dryRun
    ? ['would have', `${grouped(lost.events)} would be`]
    : ['has', counted(lost.events, 'is', 'are')]
  await terminal.line(`The store ${has} ${counted(events, 'event', 'events')}; ${loses} lost`)
  if (lost.replaced !== undefined) await writeLostEvents(terminal, lost.replaced)
  if (lost.cut !== undefined) await terminal.line(`cut off: ${positionsOf([lost.cut])}`)
  if (lost.whole > 0) {
    const intact = counted(
      lost.whole,
      'lost event has an intact record',
      'lost events have intact records',
    )
    await terminal.line(`${intact} in the old files`)
  }
  if (lost.recordedTimes !== undefined) {
    await terminal.line(
      `The recorded time of ${counted(lost.recordedTimes, 'event', 'events')} is an estimate`,
    )
  }
}

const VALUE_NOUNS: Readonly<Record<LostValue['kind'], string>> = {
  meta: 'value',
  snapshot: 'snapshot',
  consumer: 'consumer',
  waiting: 'parked event',
  retention: 'retention rule',
  model: 'projection',
}

async function writeLostValues(terminal: Terminal, values: readonly LostValue[]): Promise<void> {
  for (const { kind, name } of values) {
    const what = VALUE_NOUNS[kind]
    await terminal.text(
      name === undefined ? `lost: perhaps some ${what}s` : `lost: ${what} '${name}'`,
    )
  }
}
