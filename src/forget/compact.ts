// Compaction: takes what readers do not see any more out of the files. The engine does it, but for saved states, of which
// only the folds know what they contain.
import { boolean, optionalSignal, progressListener, readFields } from '../arguments/options.js'
import { passDeletedEvents } from '../consume/forgotten.js'
import type { OpenStore } from '../lifecycle/open.js'
import { watched } from '../lifecycle/watch.js'
import { emitWarning, parseJson } from '../platform.js'
import type { Session } from '../read/session.js'
import {
  decodeHead,
  entityOfState,
  removeParts,
  renewedState,
  type SavedHead,
  type StateKey,
} from '../state/saved-states.js'
import { channels, traced } from '../telemetry.js'
import type { Compacted, Progress } from '../types.js'
import { isOutdated } from './outdated.js'

interface Watching {
  readonly signal?: AbortSignal | undefined
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

export async function compactStore(open: OpenStore, options: unknown): Promise<Compacted> {
  const fields = readFields(options ?? {}, 'options', ['dryRun', 'signal', 'onProgress'])
  const dryRun = fields.dryRun !== undefined && boolean(fields.dryRun, 'options.dryRun')
  const signal = optionalSignal(fields.signal)
  const onProgress = progressListener<Progress>(fields.onProgress)
  open.session.refuseIfClosed()
  signal?.throwIfAborted()
  if (dryRun) {
    const bytes = await removeOutdatedStates(open, dryRun, signal)
    const compacted = await compactFiles(open.session, false, dryRun, { signal, onProgress })
    return { ...compacted, bytes: compacted.bytes + bytes }
  }
  return traced(channels.compaction, { path: open.path }, async () => {
    if (open.session.native.forgettings > 0 && !open.info.readOnly) await passDeletedEvents(open)
    await Promise.all([...open.beforeCompaction].map((prepare) => prepare()))
    if (!open.info.readOnly) await open.models.removeExcess()
    await removeOutdatedStates(open, dryRun, signal)
    const compacted = await compactFiles(open.session, false, dryRun, { signal, onProgress })
    if (compacted.filesLeft !== undefined) warnOfFilesLeft(compacted.filesLeft)
    return compacted
  })
}

function warnOfFilesLeft(files: number): void {
  emitWarning(
    `The compaction could not remove ${files} of the old files, which still have what was deleted. They go at the next opening or compaction, when no read and no other process uses them.`,
    { type: 'TetralogWarning', code: 'TETRALOG_FILES_LEFT' },
  )
}

/** Removes what retention rules have hidden, in files of which that is a large part. */
export function compactExpired(session: Session): Promise<Compacted> {
  const { path } = session
  return traced(channels.compaction, { path }, () => compactFiles(session, true, false, {}))
}

async function compactFiles(
  session: Session,
  expired: boolean,
  dryRun: boolean,
  { signal, onProgress }: Watching,
): Promise<Compacted> {
  const report = ({ bytes, share }: Progress): void => {
    // Else the files that were replaced take up space to the end.
    session.renewSource()
    onProgress?.({ bytes, share })
  }
  const text = await watched(
    { signal, onProgress: report },
    (opening) => session.native.compact(expired, dryRun, opening),
    async () => {},
  )
  session.renewSource()
  return parseJson(text) as Compacted
}

/**
 * Removes the saved states of events that were deleted or redacted since. Gives their bytes. The others over queries get the
 * number of deletions of now, because nobody can tell what a removed event matched.
 */
async function removeOutdatedStates(
  open: OpenStore,
  dryRun: boolean,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { session, state, recentStates } = open
  // Folds save theirs in the background.
  await state.settled()
  let bytes = 0
  const { forgettings } = session.native
  if (forgettings === 0) return bytes
  const renew = async (name: string, value: Uint8Array, head: SavedHead): Promise<void> => {
    const present = await state.get('snapshot', name)
    // A newer one may have been saved meanwhile.
    if (present === undefined || Buffer.compare(present, value) !== 0) return
    await state.set('snapshot', name, renewedState(value, head, forgettings), head.version)
  }
  for await (const page of state.list('snapshot', '')) {
    signal?.throwIfAborted()
    await Promise.all(
      page.map(async ({ name, value }) => {
        const head = decodeHead(value)
        if (head === undefined) {
          if (!dryRun && (await open.models.isLeftOver(name))) {
            await state.set('snapshot', name, undefined, -1)
          }
          return
        }
        const entity = entityOfState(name)
        if (await isOutdated(session, head, entity)) {
          bytes += value.length
          if (dryRun) return
          await state.set('snapshot', name, undefined, -1)
          await removeParts(state, name as StateKey, head.parts)
        } else if (!dryRun && entity === undefined && head.forgettings !== forgettings) {
          await renew(name, value, head)
        }
      }),
    )
  }
  if (!dryRun) recentStates.clear()
  return bytes
}
