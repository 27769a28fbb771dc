// Records a program's options `formerly` and `upcast` in its store, and implements `store.forgetConversions()`. The
// record is a part of the declaration's history, which already reaches every thread, process, client and node.

import { isDeepStrictEqual } from 'node:util'
import type { StoreContext } from '../../core/context.js'
import { withProgram } from '../../core/read/conversion-record.js'
import { knownDeclarations } from '../../personal/hook.js'
import { keepTrying } from '../start-record.js'
import { FORGET_CONVERSIONS, RECORD_CONVERSIONS } from './calls.js'

/** This happens only at the start. Otherwise two programs that disagree would overwrite each other for ever. */
export async function recordConversions(store: StoreContext): Promise<void> {
  const { session, queue, info, writer } = store
  if (!store.access.maySaveState || info.readOnly) return
  const [{ given }, stored] = [session.conversions, knownDeclarations(queue).history.conversions]
  if (isDeepStrictEqual(withProgram(stored, given), stored)) return
  await keepTrying(
    store,
    'The store has not recorded the options formerly and upcast, so other processes may miss events. It will try again:',
    async () => {
      // Other processes could not search a renamed personal field if they knew its new name only from this record.
      if (!knownDeclarations(queue).isRecorded)
        throw new Error('The declaration of personal data has to be recorded first.')
      await writer.call(RECORD_CONVERSIONS, given)
    },
  )
}

export const forgetConversions = ({ order, writer }: StoreContext): Promise<void> =>
  order.run(() => writer.call(FORGET_CONVERSIONS, undefined))
