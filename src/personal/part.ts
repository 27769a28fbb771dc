// Keeps personal data erasable. Events cannot be removed from every backup and export, so such data is encrypted with one
// key for each subject, and erased by destroying that key. The keys are in a second store (vault/). A store records which
// facts are personal (declaring/), and `erase()` proves that nothing readable is left (erasure/). Appends and reads
// meet all this only through hook.ts.
//
// What must stay true: no writer stores plaintext in a personal fact, even if it has no keys, and nothing that was
// decrypted is saved in the clear. See docs/internals/encryption.md.

import type { StoreContext } from '../core/context.js'
import type { Part } from '../core/part.js'
import { handle, handleOnce } from '../core/part.js'
import type { Session } from '../core/read/session.js'
import { aroundUndeletion } from '../deletion/delete.js'
import { programSchemas } from '../schemas/payloads/payload-schemas.js'
import * as declaring from './declaring/calls.js'
import { copyRecorderOf } from './declaring/copy-recorder.js'
import { declarationRecord } from './declaring/declaration-record.js'
import { ENVELOPE_BOUND, envelopeBoundHere } from './declaring/envelope-bound.js'
import { AWAIT_COPY, awaitCopyHere } from './erasure/awaited-copies.js'
import * as copies from './erasure/expiring-copies.js'
import {
  forgetIncompleteErasures,
  NOTE_ERASURE_OUTCOME,
  noteOutcomeHere,
} from './erasure/incomplete-erasures.js'
import * as leftovers from './erasure/leftovers.js'
import { knownDeclarations, PersonalHook } from './hook.js'
import { LIMITED_HANDLERS } from './limited-tokens.js'
import { DeclarationHistory } from './read/declaration-history.js'
import { KnownDeclarations } from './read/known-declarations.js'
import { bindVault, readBinding, replaceBinding } from './vault/binding-record.js'
import * as vault from './vault/calls.js'

function installHook(context: StoreContext, declarations: KnownDeclarations): void {
  const { session, queue } = context
  const hook = new PersonalHook(context, declarations, copyRecorderOf(context, declarations))
  session.useHook(hook)
  queue.useHook(hook)
}

function engineHistory(session: Session): KnownDeclarations['ofEngine'] {
  let [changes, history] = [0, undefined as DeclarationHistory | undefined]
  return () => {
    const changed = session.closed ? null : session.addon.changedDeclaration(changes)
    if (changed !== null)
      [changes, history] = [changed.changes, new DeclarationHistory(changed.text)]
    return history
  }
}

export const PERSONAL: Part = {
  handlers: [
    handle(vault.READ_BINDING, readBinding),
    // A caller without limits has nothing to check.
    handle(vault.CHECK_ERASURE, async () => {}),
    handle(vault.BIND_VAULT, bindVault),
    handle(vault.ACCEPT_VAULT, async (context, change) => {
      const binding = await replaceBinding(context, change)
      await forgetIncompleteErasures(context)
      return binding
    }),

    handle(declaring.DECLARE_PERSONAL, (context, request) =>
      declarationRecord(context).declare(request),
    ),
    handle(declaring.ENCRYPT_DROPPED, (context, field) =>
      declarationRecord(context).recordFirstEncryption(field),
    ),
    handleOnce(declaring.STOP_ENCRYPTING, (context, fact, effect) =>
      declarationRecord(context).stopEncrypting(fact, effect),
    ),
    handle(declaring.READ_ENCRYPTED_RANGES, (context, protection) =>
      declarationRecord(context).ranges.read(protection),
    ),
    handle(declaring.ADD_ENCRYPTED_RANGES, (context, found) =>
      declarationRecord(context).ranges.add(found),
    ),
    handle(ENVELOPE_BOUND, (context, _, call) => envelopeBoundHere(context, call)),

    handle(leftovers.PURGE_VALUES, leftovers.purgeValuesHere),
    handle(leftovers.READ_SET_ASIDE, leftovers.setAsideHere),
    handle(copies.JOURNAL_UNTIL, copies.journalUntilHere),
    handle(copies.NOTE_PLAINTEXT_GONE, copies.notePlaintextGoneHere),
    handle(copies.COPIES_UNTIL, copies.copiesUntilHere),
    handle(AWAIT_COPY, awaitCopyHere),
    handle(NOTE_ERASURE_OUTCOME, noteOutcomeHere),
  ],
  limitedHandlers: LIMITED_HANDLERS,
  attach(context) {
    // A limited token's store follows the declarations of the whole one.
    if (context.access.limits !== undefined) return
    const { session, queue } = context
    const declarations = new KnownDeclarations()
    if (!session.isRemote) declarations.ofEngine = engineHistory(session)
    const { conversions } = session
    // This listener is the first, so that the others see the new conversions.
    declarations.watch(() => conversions.setStored(declarations.history.conversions))
    const schemas = programSchemas(queue)
    if (schemas !== undefined) schemas.declarations = declarations
    installHook(context, declarations)
  },
  attachLimited: (context, { whole }) => installHook(context, knownDeclarations(whole.session)),
  attachWriter(context) {
    const { undeletions } = declarationRecord(context)
    aroundUndeletion.set(context, (undelete) => undeletions.run(undelete))
  },
  close: (context) => declarationRecord(context).ranges.close(),
}
