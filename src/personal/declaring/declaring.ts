// Records a process's declaration of personal data in the store, and implements `store.stopEncrypting()`.

import { memberPath } from '../../core/codec/json.js'
import type { StoreContext } from '../../core/context.js'
import { describe } from '../../core/errors/describe.js'
import { hasCode, invalidArgument } from '../../core/errors/errors.js'
import { Task } from '../../core/loop/task.js'
import { newestPosition } from '../../core/read/session.js'
import { wellFormed } from '../../core/validate/text.js'
import { programSchemas } from '../../schemas/payloads/payload-schemas.js'
import { dataKeys, knownDeclarations } from '../hook.js'
import { howToDeclare, type StoredInClear } from '../read/clear-data.js'
import { clearNames } from '../read/declarations.js'
import { ARGUMENT, DECLARE_PERSONAL, ENCRYPT_DROPPED, STOP_ENCRYPTING } from './calls.js'
import {
  checkInBackground,
  checkLoosening,
  fieldsToRecheck,
  finishCheck,
  type LooseningCheck,
  newlyClear,
} from './loosening.js'
import { findStoredInClear } from './stored-in-clear.js'
import { checkFirstEncrypted, checkTightening } from './tightening.js'
import { recordEncryptOption, surveyUndeclared } from './undeclared-envelopes.js'

/**
 * Records this process's declaration in the store, and resolves after the first attempt. A store must open even if its
 * disk is full or its journal is unavailable, so such a failure is only reported and retried. The declaration is
 * recorded again if a later writer lacks it, as after a restore. `isGiven` is true if the process has a declaration, even an
 * empty one, which may replace a lost one.
 */
export async function recordOwnDeclaration(
  store: StoreContext,
  isGiven = knownDeclarations(store.queue).own.size > 0,
): Promise<void> {
  const { session, writer } = store
  const declarations = knownDeclarations(session)
  const { own, ownClear } = declarations
  recordContestedFields(store)
  recordEncryptOption(store)
  if (store.info.readOnly || store.access.hasReadToken) return
  const lacksStored = (): boolean => {
    const { stored, isLost } = declarations.history
    return stored === undefined && (isLost ? isGiven : own.size > 0)
  }
  let stored: StoredInClear | undefined
  const findStored = async (): Promise<void> => {
    if (!lacksStored()) return
    stored ??= await findStoredInClear(store, declarations.history, own)
    declarations.setFound(stored)
  }
  // A store whose events cannot be read must still record the rest. The failure is reported below.
  await findStored().catch(() => {})
  refuseUndeclaredSchemas(store)
  if (!store.access.maySaveState) return
  if (dataKeys(session) !== undefined) {
    checkInBackground(store)
    await surveyUndeclared(store)
  }
  if (!isGiven && ownClear.length === 0) return
  const text =
    'The store has not recorded its declaration of personal data, so other processes may store plaintext. It will try again:'
  const task = new Task({
    keeps: 'nothing',
    backoff: [1000, 30_000],
    waiting: { text },
    listedIn: session.health.conditions,
  })
  let checked: LooseningCheck | undefined
  let needsRecheck = fieldsToRecheck(declarations.history, own).length > 0
  const declare = async (): Promise<void> => {
    const { history, isRecorded } = declarations
    if (!needsRecheck && isRecorded && history.declaring(own) === history) return
    await checkTightening(store)
    checked ??= {
      history,
      head: await newestPosition(session),
      deletionEpoch: session.native.deletionEpoch,
      findings: await checkLoosening(store),
    }
    const { history: before, findings } = checked
    const added = newlyClear(before, before.declaring(own).withFindings(findings), own)
    const request = { facts: Object.fromEntries(own), clearFacts: ownClear, stored, ...findings }
    await writer.call(DECLARE_PERSONAL, { ...request, awaitsAppends: added.length > 0 })
    await finishCheck(store, checked, added)
    checked = undefined
    needsRecheck = false
  }
  const record = async (): Promise<number> => {
    try {
      await declare()
      await findStored()
      if (lacksStored()) await writer.call(DECLARE_PERSONAL, { facts: {}, stored })
      stored = undefined
    } catch (error) {
      if (session.closed) task.stop()
      else throw error
    }
    return Number.POSITIVE_INFINITY
  }
  const pauseMs = await record().catch((error: unknown) =>
    hasCode(error, 'ERR_LIMIT_EXCEEDED') || hasCode(error, 'ERR_INVALID_ARGUMENT')
      ? Promise.reject(error)
      : task.failed(error),
  )
  declarations.watch(() => (declarations.isRecorded && !lacksStored()) || task.wake())
  void task.run(record, pauseMs)
}

/** Refuses at the start what the first append of a fact would be refused. */
function refuseUndeclaredSchemas({ queue }: StoreContext): void {
  const schemas = programSchemas(queue)
  const { own, personal, clearData } = knownDeclarations(queue)
  if (own.size === 0 || clearData === undefined || schemas === undefined) return
  const facts = schemas.facts.filter(
    (fact) => !personal?.facts.has(fact) && !clearData.allows(fact) && schemas.needsPlaintext(fact),
  )
  if (facts.length === 0) return
  throw invalidArgument(
    'options.schemas',
    `has ${describe(facts[0])}, whose payload this store with personal data was not told to keep in the clear. ${howToDeclare(facts)}`,
  )
}

/**
 * Makes this process tell the writer before it encrypts a field that another version leaves clear. From then on,
 * filters on that field are refused.
 */
function recordContestedFields(store: StoreContext): void {
  const { queue, writer, access } = store
  knownDeclarations(queue).onContested = async (found) => {
    const [[fact, field], { history }] = [found, knownDeclarations(queue)]
    const newest = history.versionsOf(fact).at(-1)
    if (newest !== undefined && !clearNames(newest).includes(field))
      return writer.call(ENCRYPT_DROPPED, found)
    if (access.maySaveState) {
      await checkFirstEncrypted(store, found)
      return writer.call(DECLARE_PERSONAL, { facts: {}, encrypted: [found] })
    }
    throw invalidArgument(
      `${memberPath(ARGUMENT, [fact])}.except`,
      `lacks '${field}', which the store's declaration leaves clear. Filters of other processes would miss this event, and this token may not tell the store so: list the field in except, or leave it out of the event`,
    )
  }
}

export async function stopEncrypting(
  { queue, order, writer }: StoreContext,
  given: unknown,
): Promise<void> {
  const fact = wellFormed(given, 'fact')
  if (knownDeclarations(queue).own.has(fact))
    throw invalidArgument(
      'fact',
      `is '${fact}', which this process still declares: first remove it from encryption.personal in every program`,
    )
  await order.run(() => writer.call(STOP_ENCRYPTING, fact))
}
