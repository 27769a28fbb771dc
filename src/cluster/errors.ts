// The errors of a node and its journal. Each message names the journal, and says what to do.
import { isNativeError } from 'node:util/types'
import { messageOf } from '../core/errors/describe.js'
import { CodedError, hasCode, keyError, type TetralogError } from '../core/errors/errors.js'
import type { Journal, JournalReason, NodeProblem } from '../types/index.js'
import type { MacFault } from './item-macs.js'

export type JournalError = TetralogError<'ERR_JOURNAL'>

const RECOVERY =
  "Nothing is written until the cluster is recovered: 'tetralog journal check' shows which copy is the most advanced, and 'tetralog journal restore' starts a new journal from it."
const RETRY = 'Try again when it is back.'
const READ_LOCALLY =
  "To read this node's copy even though it may be out of date, open it with reads: 'local', or serve it with --reads local."
const CLONE =
  "Recreate this node in an empty directory. With the option link (--node-url) it then clones a peer by itself; otherwise use 'tetralog clone'. If it has a bucket, give it a new prefix too."

const RESTART =
  'Nothing is written here until this node is restarted. It then continues from the database, and sets its own files aside if they have writes that the database lacks.'
const REFILL = 'Restart this node, which then replaces its files from the database.'

const usesBase = (journal: Journal): boolean => 'usesBase' in journal && journal.usesBase === true
const recoveryOf = (journal: Journal): string => (usesBase(journal) ? RESTART : RECOVERY)

export const nameOf = ({ label }: Journal): string =>
  label === undefined ? 'The journal' : `The journal ${label}`

export function journalError(reason: JournalReason, message: string, item?: number): JournalError {
  const fields = { code: 'ERR_JOURNAL', message, retryable: reason === 'away' }
  return new CodedError(fields, { reason, item }) as unknown as JournalError
}

/** `cause` is the error that a journal call threw, or a description of why its result is unusable. */
export function unavailable(journal: Journal, cause: unknown): JournalError {
  const code = isNativeError(cause) ? (cause as NodeJS.ErrnoException).code : undefined
  const why = String(messageOf(cause) || code || 'the call failed').replace(/\.$/, '')
  const outage = `${nameOf(journal)} is unavailable: ${why}.`
  // The journal's own advice is better than any that a caller could add.
  const { advice, isRefused } = Object(cause)
  if (typeof advice === 'string')
    return Object.defineProperty(journalError('away', `${outage} ${advice}`), 'isRefused', {
      value: isRefused,
    })
  const error = journalError('away', `${outage} ${RETRY}`)
  return Object.defineProperty(error, 'outage', { value: outage })
}

/** The node can reach the journal, but loses every race for the next entry. */
export function tooSlow(journal: Journal, timeoutMs: number): JournalError {
  return journalError(
    'away',
    `${nameOf(journal)} has accepted no entry from this node for ${timeoutMs} ms, because other nodes were always faster. Write through another node, or give this one a faster machine or connection.`,
  )
}

/** Replaces the advice in an `unavailable()` error, for a caller that has no open store to keep reading from. */
export function withAdvice(error: unknown, advice: string): JournalError {
  const { outage, message } = error as Error & { readonly outage?: string }
  return journalError('away', outage === undefined ? message : `${outage} ${advice}`)
}

/** A read cannot catch up with the journal. `cause` is the error that keeps the node from following it. */
export function notCurrent(cause: Error): JournalError {
  const { reason, message } = problemOf(cause)
  const { item } = cause as JournalError
  return journalError(
    reason === 'local' ? 'behind' : reason,
    `${message.replace(/\.?$/, '.')} ${READ_LOCALLY}`,
    item,
  )
}

/** A request needs newer data than this node has, and the node cannot catch up. */
export function staleCopy(reason: NodeProblem['reason']): JournalError {
  return journalError(
    reason === 'local' ? 'behind' : reason,
    'This node lacks data that the request has already seen, and does not follow its journal at the moment: try again, or use another node.',
  )
}

export function shortened(journal: Journal, last: number, item: number): JournalError {
  return journalError(
    'shortened',
    `${nameOf(journal)} ends at entry ${last}, but this node has applied entry ${item}: it was truncated, or is a different journal. ${recoveryOf(journal)}`,
    last + 1,
  )
}

/** The node's log has events beyond the journal's last entry. `found` is the engine's description of them. */
export function shorterThanLog(journal: Journal, last: number, found: string): JournalError {
  return journalError(
    'shortened',
    `${nameOf(journal)} has lost what came after entry ${last}: ${found}. ${recoveryOf(journal)}`,
    last + 1,
  )
}

export function changed(journal: Journal, item: number, found: string): JournalError {
  return journalError(
    'changed',
    `${nameOf(journal)} has changed at entry ${item} or before: ${found}. ${recoveryOf(journal)}`,
    item,
  )
}

/** The journal was started from another store, or from a different copy of this one. */
export function foreignJournal(journal: Journal, what: string): JournalError {
  const advice = usesBase(journal)
    ? 'restart this node. If it has a directory with events, move that away first.'
    : CLONE.replace('Recreate', 'recreate')
  return journalError(
    'changed',
    `${nameOf(journal)} ${what}. If this is the right journal: ${advice} Otherwise give each store a name of its own.`,
    1,
  )
}

/** A store that is no node cannot start a journal, because another store has. The directory may be its only copy. */
export function nameInUse(journal: Journal, what: string): JournalError {
  return journalError(
    'changed',
    `${nameOf(journal)} ${what}. Nothing was changed. To move this store in, use a name that was never used, or first remove the other store from the journal. To join that store instead, use an empty directory.`,
    1,
  )
}

/** The journal lacks entries that this directory needs, so it must be replaced by a clone. */
export function behind(journal: Journal, item: number, found: string): JournalError {
  return journalError('behind', `${nameOf(journal)} ${found}. ${CLONE}`, item)
}

/** `problems` lists why each peer could not be cloned, and is empty if no peer was found. */
export function notCloned(journal: Journal, problems: string): JournalError {
  const why = problems.replace(/\.$/, '') || 'no running node reports a usable address'
  return journalError(
    'behind',
    `${nameOf(journal)} does not reach back far enough for an empty node, and no peer could be cloned: ${why}. Start another node, or clone a recent backup with 'tetralog clone'.`,
    1,
  )
}

export function pruned(journal: Journal, needed: number, first: number): JournalError {
  const found = `no longer has entry ${needed}, which this node needs: the next one is ${first}`
  return usesBase(journal)
    ? journalError('behind', `${nameOf(journal)} ${found}. ${REFILL}`, needed)
    : behind(journal, needed, found)
}

/** An empty node cannot start, because only other nodes have a part of the store. */
export function incompleteDatabase(journal: Journal, why: string): JournalError {
  return journalError(
    'behind',
    `${nameOf(journal)} cannot fill an empty node, because ${why}. Start a node that has the store in its directory, and wait until its problems() no longer lists BASE_MISSING. A cluster with a bucket has no base: use 'tetralog clone' there. If no node is left, restore the database from a backup.`,
    1,
  )
}

export function missingStore(journal: Journal): JournalError {
  return journalError(
    'missing',
    `${nameOf(journal)} is empty, so there is no store. Check its name, or make the store with create: true (--create).`,
  )
}

export function newerBase(journal: Journal): JournalError {
  return journalError(
    'newer',
    `${nameOf(journal)} has a base in a format that this version cannot read: upgrade this node.`,
  )
}

export function newer(journal: Journal, item: number): JournalError {
  return journalError(
    'newer',
    `${nameOf(journal)} has entry ${item} in a format that this version cannot read: upgrade this node.`,
    item,
  )
}

/** A node of an earlier release may be running. It is certain to have stopped if it reports no more for `quietMs`. */
export function olderNode(journal: Journal, host: string, quietMs: number): Error {
  const message = `${nameOf(journal)} has a node on ${host} that runs an older release of Tetralog. Stop every node, and then start them all with the newer release. If that node has just been killed, try again in ${Math.ceil(quietMs / 1000)} seconds.`
  return new CodedError({ code: 'ERR_FORMAT', message }, { path: journal.label ?? '' })
}

const MAC_FAULTS: Readonly<Record<MacFault, string>> = {
  forged: 'does not match its MAC, so it is forged or damaged',
  missing: "has a MAC: open this node with the cluster's keys in integrity.keys",
  unknown:
    "has the MAC of a key that is not in this node's ring. Unless it is forged, add that key and restart the node",
  unprotected:
    'has no MAC. Unless it is forged, the journal was started before the store was protected, and a new one is needed',
}

export const describeMacFault = (item: number, fault: MacFault): string =>
  `entry ${item} ${MAC_FAULTS[fault]}`

/** An entry has an unacceptable MAC in a journal that the node is already following. */
export function refusedItem(journal: Journal, item: number, fault: MacFault): JournalError {
  const found = describeMacFault(item, fault)
  if (fault === 'forged') return unreadableItem(changed(journal, item, found))
  return unreadableItem(
    journalError('changed', `${nameOf(journal)} cannot be followed: ${found}.`, item),
  )
}

const unreadable = new WeakSet<Error>()

/** Marks an error as being about the next entry alone, so that it does not count for `isAhead()`. */
export function unreadableItem(error: JournalError): JournalError {
  unreadable.add(error)
  return error
}

/** Whether an error shows that the node has applied entries which the journal has lost. */
export const isAhead = (error: Error): boolean =>
  ['shortened', 'changed'].includes(problemOf(error).reason) && !unreadable.has(error)

/**
 * The first entry that a node reads has an unacceptable MAC. Wrong keys are the likely cause, so this is usually
 * ERR_KEY.
 */
export function refusedFirst(journal: Journal, item: number, fault: MacFault): TetralogError {
  const error = refusedItem(journal, item, fault)
  return fault === 'forged' ? error : keyError(fault, error.message)
}

export function withoutJournal(path: string): JournalError {
  return journalError(
    'missing',
    `The store at ${path} is open for writing in a process that has no journal: close it there, and open the store with the same journal everywhere.`,
  )
}

export function otherJournal(journal: Journal, path: string): JournalError {
  return journalError(
    'changed',
    `${nameOf(journal)} is not the one with which another process writes the store at ${path}. Pass the same journal, or --journal, to all processes.`,
    1,
  )
}

export function needsNodeProcess(path: string): JournalError {
  return journalError(
    'missing',
    `The store at ${path} is a node of a cluster, and this process has no journal, so it can write only while a process with the journal has the store open. Pass the same journal, or --journal, to all processes.`,
  )
}

export const isUnavailable = (error: unknown): boolean =>
  hasCode(error, 'ERR_JOURNAL') && (error as JournalError).reason === 'away'

/** Whether an outage may end within moments, so that an opening should wait for that. */
export const isWorthWaiting = (error: unknown): boolean =>
  isUnavailable(error) && Object(error).isRefused !== true

export const isBehind = (error: unknown): boolean =>
  hasCode(error, 'ERR_JOURNAL') && (error as JournalError).reason === 'behind'

/** Converts an error to the form in which `stats().cluster.problem` shows it. */
export function problemOf(error: Error): NodeProblem {
  const { reason } = error as JournalError
  const isOfJournal = hasCode(error, 'ERR_JOURNAL') && reason !== 'missing'
  return { reason: isOfJournal ? reason : 'local', message: error.message }
}
