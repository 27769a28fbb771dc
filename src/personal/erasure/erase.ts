// Implements `store.erase()` and `store.rewrap()`.

import { withFields } from '../../core/append/event-packer.js'
import { appendOnce } from '../../core/append/idempotency.js'
import { encryptionMissing } from '../../core/codec/envelope-type.js'
import type { StoreContext } from '../../core/context.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { fromData } from '../../core/errors/error-data.js'
import { CodedError, invalidArgument, limitExceeded } from '../../core/errors/errors.js'
import { MAX_TAGS } from '../../core/limits.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { demand } from '../../core/permissions.js'
import { boolean, readFields } from '../../core/validate/options.js'
import type { Erased, NewEvent, Receipt } from '../../types/index.js'
import { checkSubject } from '../codec/envelope.js'
import { ERASURE_TAG } from '../codec/index-tags.js'
import { dataKeys } from '../hook.js'
import { CHECK_ERASURE, MAX_CHECKED } from '../vault/calls.js'
import { VAULT_CALLS } from '../vault/gate.js'
import { KeyCache } from '../vault/key-cache.js'
import { inVault } from '../vault/vault.js'
import { proveErasure } from './erasure-proof.js'
import { recordOutcome } from './incomplete-erasures.js'
import { removeErasedSnapshots, statesLostWith } from './lost-states.js'
import { eraseInRound } from './rounds.js'

const ERASE = 'erase()'
const REWRAP = 'rewrap()'

/**
 * Marks subjects as erased, records that in the store, and destroys their keys. Marking comes first, so an event that
 * records the erasure is always true. Every step is idempotent, so a second call completes an interrupted one.
 */
export async function erase(
  store: StoreContext,
  given: unknown,
  options: unknown,
): Promise<Erased> {
  const listed = checkSubjects(given)
  const subjects = [...new Set(listed)]
  // `map()` and `forEach()` pass an index as the second argument.
  const {
    append,
    allowUnknown = false,
    allowOldVersions = false,
  } = readFields(Number.isInteger(options) ? {} : (options ?? {}), 'options', [
    'append',
    'allowUnknown',
    'allowOldVersions',
  ])
  const allowsOldVersions = boolean(allowOldVersions, 'options.allowOldVersions')
  const allowsUnknown = boolean(allowUnknown, 'options.allowUnknown')
  const cache = keysOf(store, ERASE)
  const events = (append === undefined ? [] : [append].flat().map(withErasureTag)) as NewEvent[]
  return await eraseInRound(store, async () => {
    if (append !== undefined) await checkRecord(store, events, subjects)
    if (subjects.length === 0) return { keys: 0, complete: true }
    if (store.access.isLimited) await checkLimits(store, cache.gate.store.info.id, subjects, events)
    const vault = await cache.gate.forDestroying(ERASE)
    const unknown = new Set<string>()
    const marking = vault.markErased(subjects, (subject, wasKnown) => {
      cache.noteErased(subject)
      if (!wasKnown && !allowsUnknown) unknown.add(subject)
    })
    const position = await inVault(marking, ERASE)
    const recording = cache.gate.relyOn(position).then(() => record(store, events, subjects))
    // The keys must be destroyed even if the store fails. Its error is reported afterwards.
    await recording.catch(() => {})
    const keys = await inVault(vault.deleteKeys(subjects, position), ERASE)
    const finish = async (): Promise<Erased> => {
      const [receipt, lostStates] = await Promise.all([
        recording,
        statesLostWith(store, subjects),
      ]).catch(throwAfterErasure)
      // These snapshots are unreadable, and only delay retention rules. A failure is ignored, because a later load
      // replaces any snapshot that stays.
      await removeErasedSnapshots(store, subjects).catch(() => {})
      const markKnown = (found: readonly string[]) => inVault(vault.markKnown(found))
      const erasure = { subjects: listed, unknown, position, markKnown, receipt, allowsOldVersions }
      const proof = await proveErasure(store, cache.gate, erasure)
      // The caller must get the result even if it cannot be recorded.
      await recordOutcome(store, vault, subjects, proof.reasons ?? []).catch(() => {})
      return {
        keys,
        ...proof,
        ...(receipt && { receipt }),
        ...(lostStates.length > 0 && { lostStates }),
      }
    }
    return { purge: () => inVault(vault.purge(), ERASE), finish }
  })
}

export async function rewrap(store: StoreContext): Promise<void> {
  const { gate } = keysOf(store, REWRAP)
  await store.order.runBeside(VAULT_CALLS, async () =>
    inVault((await gate.forDestroying(REWRAP)).rewrap(), REWRAP),
  )
}

function keysOf({ session }: StoreContext, call: string): KeyCache {
  session.refuseIfClosed()
  const keys = dataKeys(session)
  if (keys instanceof KeyCache) return keys
  throw encryptionMissing(call)
}

function checkSubjects(given: unknown): string[] {
  if (typeof given === 'string') return [checkSubject(given, 'subjects')]
  if (Array.isArray(given))
    return Array.from(given, (one, nth) => checkSubject(one, `subjects[${nth}]`))
  throw invalidArgument('subjects', `must be a string or an array of them, not ${describe(given)}`)
}

/** Adds the tag that makes readers catch up with the vault. An invalid event is left for `checkRecord()` to refuse. */
function withErasureTag(event: unknown): unknown {
  if (!isRecord(event)) return event
  const { tags = [] } = event as { readonly tags?: unknown }
  if (!Array.isArray(tags) || tags.includes(ERASURE_TAG)) return event
  // The engine would enforce its limit only after the subjects are erased.
  if (new Set(tags).size >= MAX_TAGS)
    throw limitExceeded('options.append', 'tags', MAX_TAGS - 1, tags.length)
  return withFields(event, { tags: [...tags, ERASURE_TAG] })
}

/** Asks the server, which alone knows a token's limits, whether they cover an erasure. */
async function checkLimits(
  { writer }: StoreContext,
  vault: string,
  subjects: readonly string[],
  events: readonly NewEvent[],
): Promise<void> {
  const names = events.map(({ entity, scope = '' }) => ({ entity, scope }))
  for (let at = 0; at < Math.max(subjects.length, names.length); at += MAX_CHECKED) {
    const part = {
      vault,
      subjects: subjects.slice(at, at + MAX_CHECKED),
      events: names.slice(at, at + MAX_CHECKED),
    }
    await writer.call(CHECK_ERASURE, part)
  }
}

/** Validates the events that will record the erasure, before any subject is erased. */
async function checkRecord(
  store: StoreContext,
  events: readonly NewEvent[],
  subjects: readonly string[],
): Promise<void> {
  demand(store.access.permission, 'append', 'erase() with the option append')
  if (store.info.readOnly) {
    const message = 'The store is read-only, so erase() cannot append: open it for writing.'
    throw fromData({ code: 'ERR_READ_ONLY', message })
  }
  const erased = (await store.queue.validate(events)).find((subject) => subjects.includes(subject))
  if (erased === undefined) return
  throw invalidArgument(
    'options.append',
    `would be encrypted for '${erased}', whose key this call destroys: use a fact without personal data`,
  )
}

/**
 * Appends the events that record an erasure. Without ids, they are deduplicated by their subjects, entities and facts.
 */
async function record(
  store: StoreContext,
  events: readonly NewEvent[],
  subjects: readonly string[],
): Promise<Receipt | undefined> {
  if (events.length === 0) return undefined
  if (events[0]?.id !== undefined) return store.queue.append(events, undefined)
  const names = events.map(({ entity, fact }) => [entity, fact])
  const key = Buffer.from(stringifyJson(['erase', subjects.toSorted(), names]))
  return appendOnce(store, key, events, undefined)
}

function throwAfterErasure(error: unknown): never {
  if (!(error instanceof CodedError)) throw error
  const { code, written: _, ...details } = error
  const message = `The subjects are erased, but the store has not recorded that. ${error.message} Call erase() again when that is resolved.`
  const fields = { code, message, written: 'unknown', retryable: error.retryable } as const
  throw new CodedError(fields, details, { cause: error })
}
