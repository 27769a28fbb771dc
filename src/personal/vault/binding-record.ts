// The writer's side of the binding between a store and its vault. It is one value in the state log, so backups and
// nodes have it too.

import { positionOf } from '../../core/codec/checkpoint.js'
import { writeUuid } from '../../core/codec/uuid.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { checkWindow } from '../../core/read/window.js'
import { valueLocks } from '../../core/state/locks.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { Binding, BindingChange } from './calls.js'

const NAME = 'vault'

export const positionIn = ({ checkpoint }: Binding): number =>
  checkpoint === '' ? -1 : positionOf(checkpoint)

export const isSameBinding = (one: Binding | undefined, other: Binding | undefined): boolean =>
  one?.vault === other?.vault && one?.checkpoint === other?.checkpoint

export async function readBinding({ state }: StoreContext): Promise<Binding | undefined> {
  const bytes = await state.get('node', NAME)
  return bytes && (decodeRecord(bytes) as Binding)
}

/** Creates the binding or advances its checkpoint. Refuses another vault, and an earlier checkpoint. */
export async function bindVault(context: WriterContext, change: BindingChange): Promise<Binding> {
  const { previous, next } = change
  if (previous && (previous.vault !== next.vault || positionIn(previous) > positionIn(next)))
    throw invalidArgument('vault', 'is another or an older one, which only acceptVault() can bind')
  return replaceBinding(context, { previous, next: { ...next, acceptedUpTo: undefined } })
}

/**
 * Stores `next` if there is no binding, or if it still equals `previous`. Returns the binding that is stored
 * afterwards.
 */
export async function replaceBinding(
  context: WriterContext,
  { previous, next: { vault, checkpoint, acceptedUpTo } }: BindingChange,
): Promise<Binding> {
  const { state } = context
  writeUuid(new Uint8Array(16), 0, vault, 'vault')
  checkWindow.after(String(checkpoint), 'checkpoint')
  checkWindow.after(acceptedUpTo ?? -1, 'acceptedUpTo')
  const replace = (present: Uint8Array | undefined) => {
    const bound = present && (decodeRecord(present) as Binding)
    if (bound !== undefined && !isSameBinding(bound, previous)) return present
    return encodeRecord({ vault, checkpoint, acceptedUpTo: acceptedUpTo ?? bound?.acceptedUpTo })
  }
  const stored = await valueLocks(context).run(`\0${NAME}`, () =>
    state.change('node', NAME, replace),
  )
  return decodeRecord(stored as Uint8Array) as Binding
}
