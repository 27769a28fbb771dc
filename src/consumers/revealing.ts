// Decrypts impersonal error messages for callers without keys. The writer of a shared directory is a thread that has
// none, so it asks the programs that have them. Any other writer without keys can ask only a consumer's owner.

import type { StoreContext, WriterContext } from '../core/context.js'
import { limitExceeded } from '../core/errors/errors.js'
import { aborted } from '../core/loop/abort.js'
import { within } from '../core/loop/time.js'
import { dataKeys } from '../personal/hook.js'
import { OFFER_REVEALING, type RevealingCall, type SavedErrors } from './calls.js'
import { isImpersonal, revealed, VAULT_MS } from './encrypted-errors.js'
import { consumerOwners } from './ownership/owners.js'

/** The most consumers, or messages, in one call. */
export const MAX_NAMES = 1024

/** The open offers that each writer has. */
const offers = new WeakMap<StoreContext['session'], Set<RevealingCall>>()

/** The program's side. The offer is repeated to each new writer, and ends when the store closes. */
export function offerRevealing({ session, writer }: StoreContext): void {
  const ask = ({ errors }: SavedErrors) => revealed(dataKeys(session), errors)
  writer.call(OFFER_REVEALING, undefined, { ask }).catch(() => {})
}

export async function takeOffer(
  { session }: WriterContext,
  _: undefined,
  call: RevealingCall,
): Promise<void> {
  const open = offers.getOrInsertComputed(session, () => new Set())
  open.add(call)
  await aborted(call.signal)
  open.delete(call)
}

export async function revealErrors(
  context: WriterContext,
  { name, errors }: SavedErrors,
): Promise<readonly string[]> {
  const { session } = context
  if (errors.length > MAX_NAMES) throw limitExceeded('errors', 'entries', MAX_NAMES, errors.length)
  if (dataKeys(session) !== undefined) return revealed(dataKeys(session), errors)
  const open = [...(offers.get(session) ?? [])]
  if (open.length === 0)
    return (await consumerOwners(context).ask(name, 'reveal', errors))?.value ?? errors
  // All are asked at once, because a program may be frozen, or cut off from the vault.
  const answers = open.map(async (call) => {
    const shown = await call.ask?.({ name, errors })
    if (shown === undefined || shown.some(isImpersonal)) throw new Error('It lacks a key.')
    return shown
  })
  return within(VAULT_MS, Promise.any(answers), errors).catch(() => errors)
}
