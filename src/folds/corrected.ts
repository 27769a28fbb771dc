// Finds a program's correction of an entity's state, and refuses the folds that would ignore it. A fold over HTTP cannot
// decode a snapshot, and a limited token may not see one.

import type { CallDeclaration } from '../core/calls/writer.js'
import type { StoreContext } from '../core/context.js'
import { coded } from '../core/errors/errors.js'
import { streamReading } from '../core/read/plain-readings.js'
import type { Session } from '../core/read/session.js'
import type { StateLog } from '../core/state/state-log.js'
import { integer } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import { isOutdated } from './snapshots/outdated.js'
import {
  isKeyOfNewest,
  keyOfEntity,
  listSavedStates,
  type SavedHead,
  type StateKey,
} from './snapshots/saved-states.js'

/** Describes a load that uses no snapshots. */
export interface PlainLoad {
  readonly entity: string
  readonly fold: string
  /** The only revision whose corrections count. Without it, all do. */
  readonly revision?: number | undefined
  /** The version that the caller's state has already. */
  readonly after?: number | undefined
  readonly asOf?: number | undefined
}

/** Only the server of a limited token answers this call, on its own thread. */
export const REFUSE_CORRECTED: CallDeclaration<PlainLoad, void> = {
  name: 'refuseCorrected',
  action: 'load() or execute()',
  right: 'read',
}

/** Lists the snapshots that a program has saved under a fold's key, newest first. */
export async function* correctionsOf(
  state: StateLog,
  key: StateKey,
): AsyncGenerator<{ readonly head: SavedHead; readonly value: Uint8Array }> {
  for await (const page of listSavedStates(state, key))
    for (const { name, head, value } of page)
      if (head && value && !isKeyOfNewest(name)) yield { head, value }
}

export const refuseCorrected = (context: StoreContext, load: PlainLoad): Promise<void> =>
  context.access.isLimited
    ? context.writer.call(REFUSE_CORRECTED, load)
    : refuseCorrectedIn(context, load)

/** Only a correction that covers an event of `reader` counts, so a limited token learns nothing of other tenants. */
export async function refuseCorrectedIn(
  { session, state }: StoreContext,
  load: PlainLoad,
  reader: Session = session,
): Promise<void> {
  const [entity, fold] = [wellFormed(load?.entity, 'entity'), wellFormed(load.fold, 'name')]
  const key = keyOfEntity(entity, fold)
  // A correction is also saved as the newest state, and most entities have none.
  if (state.snapshotNow(key) === undefined) return
  const { revision, after = -1, asOf } = load
  for await (const { head } of correctionsOf(state, key)) {
    const { version } = head
    if (version <= after || head.revision !== (revision ?? head.revision)) continue
    if (await isOutdated(session, head, entity)) continue
    if (asOf !== undefined) {
      const last = await streamReading(session, entity, { from: version, limit: 1 }).first()
      const end = integer(asOf, 'asOf', -1, Number.MAX_SAFE_INTEGER)
      if (last?.version === version && last.position > end) continue
    }
    const seen = await streamReading(reader, entity, { limit: 1 }).first()
    if (seen === undefined || seen.version > version) continue
    const message = `A snapshot corrects the state of '${entity}' in the fold '${fold}', and neither a limited token nor a fold over HTTP can read it. Load the state with a Store whose token is not limited, or append the correction as an event and call snapshots.delete().`
    // The correction's version could be that of an event which the token cannot read.
    throw coded('ERR_HISTORY_HIDDEN', message, {
      entity,
      version: reader === session ? version : seen.version,
    })
  }
}
