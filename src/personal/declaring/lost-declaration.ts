// Finds out whether a store without a declaration of personal data may have lost one with its state log. Only its
// encrypted events can tell that.

import type { WriterContext } from '../../core/context.js'
import { hasCode, isStateLost } from '../../core/errors/errors.js'
import { DECLARATION } from '../read/clear-data.js'
import { envelopeBoundHere } from './envelope-bound.js'

/** A store with more events records that it has no envelopes, so that it is not read again at each start. */
const MAX_REREAD = 10_000

/** A node gets its values again from its journal, and a damaged store accepts no appends. */
export async function mayHaveLostDeclaration(context: WriterContext): Promise<boolean> {
  const { info, state, addon } = context
  if (info.isNode || info.readOnly || !(await mayBeLost(context))) return false
  const bound = await envelopeBoundHere(context).catch(() => undefined)
  if (bound !== -1) return true
  if (addon.newest() >= MAX_REREAD)
    await state.set('node', DECLARATION, Buffer.from('{}'), -1).catch(() => {})
  return false
}

/** Reading a value of the kind `node` reports no loss. Its list does, unless the whole state log is missing. */
async function mayBeLost({ state }: WriterContext): Promise<boolean> {
  try {
    await state.get('model', DECLARATION)
    for await (const page of state.find('node', DECLARATION))
      if (page.some(({ value }) => value === undefined)) return true
    return false
  } catch (error) {
    return isStateLost(error) || hasCode(error, 'ERR_CORRUPT')
  }
}
