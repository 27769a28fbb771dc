// Tells whether a store has removed anything between two compactions. If not, the second ends no restore point.
import { randomBytes } from '../base/platform.js'
import type { WriterContext } from './context.js'
import type { NewValue } from './writer.js'

/** The engine changes this value whenever it drops values or snapshots that the program has replaced or removed. */
const DROPPED = 'dropped'

/** Returns the value to write when data is removed in a way that the engine cannot tell from routine. */
export const removalNote = (): NewValue => ({
  kind: 'node',
  name: DROPPED,
  value: randomBytes(16),
  restsOn: -1,
})

/**
 * Identifies the deletions and redactions up to an epoch, and the values that have left the files. Expired events do not
 * count. Returns undefined if the state log cannot be read.
 */
export async function removalMark(
  { addon }: WriterContext,
  epoch?: number,
): Promise<string | undefined> {
  try {
    const dropped = Buffer.from((await addon.stateGet('node', DROPPED)) ?? []).toString('hex')
    const deletions = epoch ?? addon.deletionEpoch
    return `${deletions}.${deletions && addon.epochHash(deletions)}.${dropped}`
  } catch {
    return undefined
  }
}
