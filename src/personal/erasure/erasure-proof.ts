// Decides whether an erasure is complete, and collects the reasons why it is not. It is complete only if every check
// has run and found nothing. So a check that fails, or that a token or a server does not allow, also adds a reason.

import { blockingKeys, plaintextErrors } from '../../consumers/after-erasure.js'
import type { StoreContext } from '../../core/context.js'
import { messageOf } from '../../core/errors/describe.js'
import { hasCode } from '../../core/errors/errors.js'
import { dateNow, stringifyJson } from '../../core/loop/platform.js'
import { readEvents } from '../../core/read/by-position.js'
import { READ_UNPURGED, type Unpurged } from '../../deletion/calls.js'
import { tablesWithSubjects } from '../../sql/projection/outdated.js'
import type { Erased, ErasureReason, Receipt } from '../../types/index.js'
import { knownDeclarations, personalData } from '../hook.js'
import type { VaultGate } from '../vault/gate.js'
import { AWAIT_COPY } from './awaited-copies.js'
import { COPIES_UNTIL, JOURNAL_UNTIL, NOTE_PLAINTEXT_GONE } from './expiring-copies.js'
import { ON_A_NODE, PURGE_VALUES, READ_SET_ASIDE } from './leftovers.js'
import { type FoundEvents, ReadableSearch } from './readable.js'

/** How many findings a message names. */
const NAMED = 10

export interface Erasure {
  /** The subjects as the caller has listed them. */
  readonly subjects: readonly string[]
  /** The subjects that never had a key, and whose events no earlier erasure has found. */
  readonly unknown: ReadonlySet<string>
  /** The position in the vault of the last of their erasures. */
  readonly position: number
  /** Records that this erasure has found events of unknown subjects. A later one cannot, once they are redacted. */
  markKnown(subjects: readonly string[]): Promise<void>
  readonly receipt: Receipt | undefined
  readonly allowsOldVersions: boolean
}

/** Never rejects, because the subjects are already erased. */
export async function proveErasure(
  store: StoreContext,
  gate: VaultGate,
  { subjects, unknown, position, markKnown, receipt, allowsOldVersions }: Erasure,
): Promise<Omit<Erased, 'keys'>> {
  const reasons = new Reasons()
  const search = new ReadableSearch(store, subjects)
  if (store.access.isLimited) reasons.addLimitedToken()
  const [ofStore, ofVault] = await Promise.all([
    unpurgedIn(store, 'store', reasons),
    unpurgedIn(gate.store, 'vault', reasons),
  ])
  const isSearched = await reasons.check('whether events of its subjects are readable', () =>
    search.run(
      ofStore === undefined ||
        ofStore.hasFormerBucket ||
        ofStore.bucketKeepsVersions ||
        (ofStore.bucket ?? ofStore.journalUntil) !== undefined,
      ofStore?.hasCopies !== false,
    ),
  )
  if (isSearched) addFindings(reasons, store, search)
  addUnpurged(reasons, search, ofStore, ofVault)
  const hasOldVersions =
    ofVault?.bucketKeepsVersions || (ofStore?.bucketKeepsVersions && search.hasRemovedPlaintext)
  if (hasOldVersions && !allowsOldVersions)
    reasons.add(
      'oldVersions',
      'A bucket with versioning keeps the keys or the data in old versions of its objects. Make sure that a lifecycle rule expires those, and call erase() again with allowOldVersions: true.',
    )
  addUnknownSubjects(reasons, gate, subjects, (one) => unknown.has(one) && !search.found.has(one))
  const found = [...unknown].filter((one) => search.found.has(one))
  await reasons.check('which of its subjects exist', () => markKnown(found))
  const mayWrite = !store.info.readOnly && store.access.permission !== 'read'
  if (!mayWrite) {
    const message =
      'This process may not write to the store, which would therefore accept an older backup of the vault that still has the keys. Repeat the call on a writable store.'
    reasons.add('unrecorded', message)
  }
  if (isSearched)
    await reasons.check('the dead letters of consumers', () =>
      addConsumers(reasons, store, subjects, receipt),
    )
  if (!store.access.isLimited)
    await reasons.check('the tables of SQL projections', async () => {
      const names = (await tablesWithSubjects(store, subjects, position)).map((one) => `'${one}'`)
      const message = `The tables of SQL projections may still have the data: ${listOf(names)}. Do what problems() says for each, wait for its upTo(), and call erase() again.`
      if (names.length > 0) reasons.add('tables', message)
    })
  // This comes after the checks of the live values, so that none is replaced unseen between the two.
  if (mayWrite && !store.access.isLimited)
    await reasons.check('the replaced values in the state log', () =>
      store.writer.call(PURGE_VALUES, undefined),
    )
  await addSetAside(reasons, store, 'store', hadPlaintext(store))
  await addSetAside(reasons, gate.store, 'vault', true)
  await reasons.check('the restore points and the journals', async () => {
    if (ofStore?.hasCopies && search.hasRemovedPlaintext)
      await addCopies(reasons, store, search, subjects, ofStore, mayWrite)
    if (ofVault?.journalUntil === undefined) return
    const [mark] = await readEvents(gate.store.session, [position], false)
    const erasedAt = mark ? Number(mark.recordedAt) : dateNow()
    const until = await gate.store.writer.call(JOURNAL_UNTIL, erasedAt)
    addJournal(reasons, until, "The vault's journal has the keys")
    if (until !== undefined)
      await gate.store.writer.call(AWAIT_COPY, { copy: 'journal', time: erasedAt })
  })
  const { count, listed } = search.readable
  const { until } = reasons
  return {
    complete: reasons.all.length === 0,
    ...(until && { until }),
    ...(reasons.all.length > 0 && { reasons: reasons.all }),
    ...(!isSearched && { readable: 'unknown' }),
    ...(isSearched && count > 0 && { readable: count, readableEvents: listed }),
    ...(isSearched && count === 0 && search.needsCompaction && { needsCompaction: true }),
    ...(store.access.isLimited && personalData(store.session) && { partlyChecked: true }),
    ...((ofStore?.bucketKeepsVersions || ofVault?.bucketKeepsVersions) && {
      bucketKeepsVersions: true,
    }),
  }
}

class Reasons {
  readonly all: ErasureReason[] = []

  /** The time at which the last reason ends, if all of them end by themselves. */
  get until(): Date | undefined {
    const last = Math.max(...this.all.map(({ until }) => Number(until)))
    return Number.isFinite(last) ? new Date(last) : undefined
  }

  add(code: ErasureReason['code'], message: string, until?: number): void {
    if (this.all.some((one) => one.message === message)) return
    this.all.push({ code, message, ...(until !== undefined && { until: new Date(until) }) })
  }

  addLimitedToken(): void {
    this.add(
      'limitedToken',
      'A token for the store or the vault may not see everything that has to be checked. Repeat the call with tokens that have no limits.',
    )
  }

  /** Runs a check, and returns whether it finished. If the check fails, that is added as a reason. */
  async check(what: string, work: () => Promise<unknown>): Promise<boolean> {
    try {
      await work()
      return true
    } catch (error) {
      if (hasCode(error, 'ERR_FORBIDDEN')) this.addLimitedToken()
      else {
        const message = `erase() could not check ${what}. Call it again when this is resolved: ${messageOf(error)}`
        this.add('unchecked', message)
      }
      return false
    }
  }
}

async function unpurgedIn(
  { writer, access }: StoreContext,
  name: string,
  reasons: Reasons,
): Promise<Unpurged | undefined> {
  let unpurged: Unpurged | undefined
  if (access.isLimited) reasons.addLimitedToken()
  else
    await reasons.check(`whether the ${name} has finished its purges`, async () => {
      unpurged = await writer.call(READ_UNPURGED, undefined)
    })
  return unpurged
}

/** Whether any personal fact was once stored in the clear. */
const hadPlaintext = ({ session, queue }: StoreContext): boolean =>
  [...(personalData(session)?.facts.keys() ?? [])].some(
    (fact) => knownDeclarations(queue).clearData?.allows(fact) !== false,
  )

/** `torn/` has only the ends of interrupted writes, so it counts only if those may have been readable. */
async function addSetAside(
  reasons: Reasons,
  { writer, access }: StoreContext,
  name: string,
  includesTorn: boolean,
): Promise<void> {
  if (access.isLimited) return
  await reasons.check(`the files that the ${name} has set aside`, async () => {
    for (const folder of await writer.call(READ_SET_ASIDE, undefined))
      if (folder !== 'torn' || includesTorn)
        reasons.add(
          'setAside',
          `${folder === ON_A_NODE ? `A copy of the ${name} that problems() lists as ${ON_A_NODE}` : `The folder ${folder}/ of the ${name}`} has files that were set aside, and that may have the data. Delete it once you need nothing from it, and call erase() again.`,
        )
  })
}

const listOf = (names: readonly string[], count = names.length): string =>
  names.slice(0, NAMED).join(', ') + (count > NAMED ? ' and more' : '')

function addFindings(reasons: Reasons, { session }: StoreContext, search: ReadableSearch): void {
  const addEvents = (
    code: ErasureReason['code'],
    { count, listed: events }: FoundEvents,
    problem: string,
    advice: string,
  ): void => {
    if (count === 0) return
    events.sort((one, other) => one.position - other.position)
    const names = events
      .slice(0, NAMED)
      .map(({ fact, entity, position }) => `'${fact}' of '${entity}' at position ${position}`)
    const message = `${count === 1 ? '1 event has' : `${count} events have`} ${problem}: ${listOf(names, count)}. ${advice}`
    reasons.all.push({ code, message, events })
  }
  if (!personalData(session)?.facts.size)
    reasons.add(
      'undeclared',
      'No fact is declared as personal, so erase() cannot tell whether any event has the data in plaintext. Declare those facts in encryption.personal, and call it again.',
    )
  addEvents(
    'readable',
    search.readable,
    'personal data that is still readable',
    "Redact the events in the result's readableEvents, and compact the store.",
  )
  addEvents(
    'undeclared',
    search.undeclared,
    "a payload or tags in the clear, in a subject's own entity, and a fact that is declared neither as personal nor as clear",
    'Add those facts to encryption.personal or encryption.clear, and call erase() again.',
  )
  addEvents(
    'noSubject',
    search.withoutSubject,
    'personal data in plaintext, but no subject',
    "They may be anybody's. Add the subject's field to them in upcast, or redact them and compact the store.",
  )
  addEvents(
    'formerSubject',
    search.ofFormerSubject,
    'readable data, and a subject of this erasure at the path of an earlier declaration',
    'If they are about that person, redact them and compact the store. If that path was a mistake, call stopEncrypting() and declare the fact again.',
  )
  const { withExpired, unreadable, ofProgram } = search.states
  const own = [...ofProgram].filter((name) => !withExpired.has(name))
  if (own.length > 0)
    reasons.add(
      'savedStates',
      `Snapshots from snapshots.save() are not encrypted, and may have the data: ${listOf(own)}. Remove them with snapshots.delete(), or redact their entities by name and save them again without the data. Then compact the store.`,
    )
  if (withExpired.size > 0)
    reasons.add(
      'savedStates',
      `Unencrypted saved states include expired events that may have had the data in plaintext: ${listOf([...withExpired])}. Delete or redact their entities by name, without the option members. If you still need a state, save it again without the data. Then compact the store.`,
    )
  if (unreadable.size > 0)
    reasons.add(
      'unreadableStates',
      `Saved states may have the data, and this runtime cannot read their format: ${listOf([...unreadable])}. Compact the store and call erase() again, both with the runtime that has saved them, or remove them with snapshots.delete().`,
    )
}

function addUnpurged(
  reasons: Reasons,
  search: ReadableSearch,
  ofStore: Unpurged | undefined,
  ofVault: Unpurged | undefined,
): void {
  if (search.needsCompaction)
    reasons.add(
      'needsCompaction',
      'The files still have deleted, redacted or expired events that may be plaintext. Compact the store.',
    )
  if (ofStore?.hasFilesLeft)
    reasons.add(
      'needsCompaction',
      'The last compaction could not remove old files that were in use. Compact the store again when no read and no other process uses them.',
    )
  if (ofVault?.hasFilesLeft)
    reasons.add(
      'needsCompaction',
      'Old files of the vault still have the keys, because they were in use. Call erase() again when no read and no other process uses them.',
    )
  for (const [name, unpurged] of [
    ['store', ofStore],
    ['vault', ofVault],
  ] as const)
    if (unpurged?.bucket === 'detached')
      reasons.add(
        'bucket',
        `The ${name} was compacted without its bucket, which still has the purged data. Open it with the option bucket.`,
      )
  for (const [name, hasData] of [
    ['store', ofStore?.hasFormerBucket && search.hasRemovedPlaintext],
    ['vault', ofVault?.hasFormerBucket],
  ] as const)
    if (hasData)
      reasons.add(
        'bucket',
        `No purge reaches the prefix that the ${name}'s backup has left. Delete that prefix, and then remove movedFrom, or --bucket-moved-from.`,
      )
  // Only the store needs this check. The vault's compaction has waited for the purge in its bucket, which is never
  // deferred.
  if (ofStore?.bucket === 'pending')
    reasons.add(
      'bucket',
      "The store's bucket still has data that a compaction has purged. Call compact({ purgeBucket: true }), which waits for the bucket.",
    )
}

/** Adds the store's restore points and its journal, while they may have plaintext that its files no longer have. */
async function addCopies(
  reasons: Reasons,
  { session, writer }: StoreContext,
  { purgedPlaintext, expiredPlaintext, states: { removals } }: ReadableSearch,
  subjects: readonly string[],
  ofStore: Unpurged,
  mayWrite: boolean,
): Promise<void> {
  const facts = [...(personalData(session)?.facts ?? [])]
  const of = [stringifyJson([subjects.toSorted(), facts, [...removals].sort()])]
  // Other erasures may have found the same events gone, but not the snapshots of these subjects.
  const removed = [...purgedPlaintext, ...expiredPlaintext].map(
    ({ id, events }) => `${id} ${events}`,
  )
  if (removals.size === 0) of.push(stringifyJson([...new Set(removed)]))
  const plaintext = { of, hasExpired: expiredPlaintext.size > 0 }
  // What is left in the files would reach new restore points.
  const isGone = reasons.all.every(({ code }) => code === 'bucket')
  if (mayWrite && isGone) await writer.call(NOTE_PLAINTEXT_GONE, plaintext)
  const until = await writer.call(COPIES_UNTIL, plaintext)
  // Until then the erasure is listed for its other reasons.
  const watch = async (copy: 'bucket' | 'journal', time: number) =>
    mayWrite && isGone && (await writer.call(AWAIT_COPY, { copy, time }))
  if (until.bucket !== undefined && (ofStore.bucket ?? 'deferred') === 'deferred') {
    reasons.add(
      'bucket',
      "The store's restore points may still have plaintext that was removed. Call erase() again when they have expired, or after compact({ purgeBucket: true }).",
      until.bucket,
    )
    await watch('bucket', until.goneAt)
  }
  if (until.journal === undefined) return
  // The journal can tell when it has lost deleted events, even if no erasure has noted them.
  const purgedAt = [...purgedPlaintext].reduce((last, { at }) => Math.max(last, Number(at)), -1)
  const isDeletedOnly = expiredPlaintext.size + removals.size === 0
  const journal = isDeletedOnly ? await writer.call(JOURNAL_UNTIL, purgedAt) : until.journal
  addJournal(reasons, journal, "The store's journal may keep plaintext that was removed")
  if (journal !== undefined)
    await watch('journal', isDeletedOnly && purgedAt >= 0 ? purgedAt : until.goneAt)
}

function addJournal(reasons: Reasons, until: number | undefined, what: string): void {
  const message = `${what} until it is pruned, which normally needs no action. To confirm it, call erase() again after the time in 'until'. Pruning waits for all listed nodes, and in a cluster on disks also for a backup.`
  if (until !== undefined) reasons.add('journal', message, until)
}

/** The message quotes no subject, because a mistaken one may be a name or an address. */
function addUnknownSubjects(
  reasons: Reasons,
  gate: VaultGate,
  subjects: readonly string[],
  isUnknown: (subject: string) => boolean,
): void {
  const names = subjects.flatMap((one, nth) => (isUnknown(one) ? [`subjects[${nth}]`] : []))
  if (names.length === 0) return
  const more = names.length > NAMED ? ` and ${names.length - NAMED} more` : ''
  const which = subjects.length === 1 ? 'its subject' : names.slice(0, NAMED).join(', ') + more
  const why = gate.isReplacement
    ? 'never had a key, or lost it with the former vault'
    : 'never had a key'
  const message = `erase() has erased no data for ${which}, which ${why}. If the person has encrypted events, pass exactly what event.subject shows. If not, pass allowUnknown: true.`
  reasons.add('unknownSubject', message)
}

async function addConsumers(
  reasons: Reasons,
  store: StoreContext,
  subjects: readonly string[],
  receipt: Receipt | undefined,
): Promise<void> {
  const firstOf = async (findings: AsyncIterable<string>): Promise<string> => {
    const found: string[] = []
    for await (const one of findings) if (found.push(one) > NAMED) break
    return listOf(found)
  }
  const errors = await firstOf(plaintextErrors(store, new Set(subjects)))
  if (errors)
    reasons.add(
      'errorMessages',
      `Consumers have error messages in plaintext for events of its subjects: ${errors}. Retry or skip those events, and compact the store.`,
    )
  const blocking = receipt && (await firstOf(blockingKeys(store, receipt)))
  if (blocking)
    reasons.add(
      'deadLetters',
      `Dead letters keep its event from reaching consumers that may have to delete copies: ${blocking}. Retry or skip them.`,
    )
}
