// Implements `store.export()`, which writes events to a file or stream.

import { encryptionMissing } from '../core/codec/envelope-type.js'
import type { StoreContext } from '../core/context.js'
import { coded } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { resultBudget } from '../core/loop/turn-budget.js'
import { countMissed } from '../core/read/missed.js'
import { LogQuery } from '../core/read/query.js'
import { currentHead } from '../core/read/single-events.js'
import { dataKeys, personalData } from '../personal/hook.js'
import { isUndecryptable } from '../personal/read/undecryptable.js'
import type { RecordedEvent, Transferred } from '../types/index.js'
import { FORMATS } from './formats.js'
import { bytesOf, framed, type Piece, sizeOf } from './lines.js'
import type { exportOptions } from './options.js'
import { ProgressReport } from './progress.js'
import { decryptedFields, eventsOfSubject } from './subject-export.js'
import { writeTo } from './target.js'
import { untilStopped } from './until-stopped.js'

// Lines are collected up to about this length before they are written.
const CHUNK_BYTES = 256 * 1024

const INCOMPLETE =
  'Events that the export may match have expired or were lost, so a store that imports it would compute wrong states. To move the store, make a backup. To export the remaining events, pass partial: true (--partial).'

export async function exportEvents(
  store: StoreContext,
  target: string | NodeJS.WritableStream,
  { format, filters, partial, subject, signal, onProgress }: ReturnType<typeof exportOptions>,
  upTo?: number,
): Promise<Transferred> {
  signal?.throwIfAborted()
  const { session } = store
  const keys = dataKeys(session)
  const personal = personalData(session)
  if (subject !== undefined && keys === undefined)
    throw encryptionMissing('options.subject', subject)
  const head = upTo ?? (await unlessAborted(currentHead(session), signal))
  const window = { asOf: head, decrypt: false, ...(signal && { signal }) }
  // The query checks mixed fields itself.
  const stored = session.onStored(filters, 'options.match')
  const blinded = personal?.blind(stored, 'options.match', []) ?? stored
  const query = new LogQuery(session, blinded, window, true)
  const refuseIncomplete = async (): Promise<void> => {
    if (partial || (await countMissed(session, blinded, { asOf: head })) === 0) return
    throw coded('ERR_HISTORY_HIDDEN', INCOMPLETE, { entity: '', version: -1 })
  }
  await refuseIncomplete()
  let skipped = 0
  const progress = new ProgressReport(onProgress)
  const { write: writeStored, writeChanged } = FORMATS[format]
  const write =
    subject === undefined
      ? writeStored
      : (event: RecordedEvent) => writeChanged(event, decryptedFields(event))

  async function* chunks(): AsyncGenerator<Buffer, void> {
    const lines: Piece[] = []
    let size = 0
    const flush = (): Buffer => {
      const chunk = bytesOf(lines.splice(0))
      progress.bytes += chunk.length
      progress.step()
      size = 0
      return chunk
    }
    for await (const events of query.batches()) {
      const wanted =
        keys && subject !== undefined
          ? await eventsOfSubject(events, subject, keys, personal)
          : events
      for (const event of wanted) {
        try {
          const line = framed('', write(event), '\n')
          lines.push(line)
          size += sizeOf(line)
          progress.events++
        } catch (error) {
          if (!isUndecryptable(error, event)) throw error
          skipped++
        }
        if (size >= CHUNK_BYTES) yield flush()
        if (resultBudget.isSpentSampled()) await resultBudget.nextTurn()
      }
      // An event keeps its whole batch in memory, however few of them are wanted.
      if (lines.length > 0) yield flush()
      progress.share = ((events.at(-1)?.position ?? 0) + 1) / (head + 1)
    }
    // Events may have expired during the export.
    await refuseIncomplete()
  }

  // Only the archive of a deletion passes `upTo`.
  const argument = upTo === undefined ? 'target' : 'options.archive'
  const place = { argument, isPrivate: subject !== undefined }
  await untilStopped(store, signal, (stop) => writeTo(target, chunks(), stop, place))
  progress.end()
  return { events: progress.events, skipped }
}
