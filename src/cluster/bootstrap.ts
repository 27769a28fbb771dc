// Joins a store to a journal. Entry 1 of every journal is a bootstrap entry, which describes the store as it was when
// the journal started. A joining store either writes that entry, or checks that it matches the existing one.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { NativeNode, NativeOrigin } from '../core/addon/binding.js'
import { writeUuid } from '../core/codec/uuid.js'
import { invalidArgument } from '../core/errors/errors.js'
import { dateNow, now, parseJson, randomUUID, stringifyJson, wait } from '../core/loop/platform.js'
import {
  type AppliedIndex,
  type BootstrapEntry,
  bootstrapEntryOf,
  type KeyedJournal,
} from './chain.js'
import {
  behind,
  foreignJournal,
  isWorthWaiting,
  nameInUse,
  nameOf,
  pruned,
  unavailable,
  withAdvice,
} from './errors.js'
import { isMacFault } from './item-macs.js'
import { decodeItem, encodeItem, randomId } from './items.js'
import { FIRST_ITEM } from './timeout-journal.js'

const PAUSE_MS = 100

/** The engine's description of its log. */
export interface LogDescription
  extends Pick<BootstrapEntry, 'events' | 'tombstones' | 'recordedUs'> {
  readonly isMarked: boolean
  /** Number of events that repairs have replaced by stubs. */
  readonly stubs: number
}

/** A store that is open as a node, together with its journal. */
export interface NodeContext extends KeyedJournal {
  readonly native: NativeNode
  readonly directory: string
  /** The id of the store, which all nodes share. */
  readonly store: string
  /** The id of this node. */
  readonly id: string
}

type FirstEntry = ReturnType<typeof bootstrapEntryOf>

export const describeLog = async (native: NativeNode): Promise<LogDescription> =>
  parseJson(await native.describe()) as LogDescription

/** Retries `step` for up to `timeoutMs` while the journal is unavailable. Other errors are thrown at once. */
export async function retryWhileUnavailable<T>(
  timeoutMs: number,
  signal: AbortSignal | undefined,
  step: () => Promise<T>,
): Promise<T> {
  for (const until = now() + timeoutMs; ; await wait(PAUSE_MS)) {
    signal?.throwIfAborted()
    try {
      return await step()
    } catch (error) {
      signal?.throwIfAborted()
      if (!isWorthWaiting(error)) throw error
      if (now() >= until)
        throw withAdvice(
          error,
          'Check its address and credentials, and that its server is running.',
        )
    }
  }
}

/** Reads the bootstrap entry. Returns undefined if the journal is empty. */
async function readFirstEntry(context: KeyedJournal): Promise<FirstEntry | undefined> {
  const { journal } = context
  const [first] = await journal.read(0, FIRST_ITEM)
  if (first === undefined) return undefined
  if (first.n > 1) throw pruned(journal, 1, first.n)
  return bootstrapEntryOf(context, first.item)
}

/** Tries to put the bootstrap entry. Returns the one that the journal has afterwards, which may be another node's. */
async function putFirstEntry(
  context: KeyedJournal,
  author: string,
  beginning: BootstrapEntry,
): Promise<FirstEntry> {
  const { journal, keys } = context
  const body = Buffer.from(stringifyJson(beginning))
  const fields = {
    kind: 'beginning',
    part: 0,
    n: 1,
    chain: '',
    hasAppends: false,
    expires: false,
  } as const
  const item = encodeItem({ ...fields, journal: randomId(), author, body }, keys)
  if (await journal.put(1, item, new Uint8Array())) return bootstrapEntryOf(context, item)
  const first = await readFirstEntry(context)
  if (first === undefined)
    throw unavailable(
      journal,
      'it has no entries, but refuses the first one. If it was emptied, use a new name',
    )
  return first
}

const startedLater = (events: number): string =>
  `was started when the store already had ${events === 0 ? 'values' : 'events'}, which only the nodes have`

/**
 * Returns the id and start time with which an empty directory must create its store. If the journal is empty, this
 * starts it with a new store.
 */
export async function originOf(context: KeyedJournal): Promise<NativeOrigin> {
  const empty = { events: 0, tombstones: 0, recordedUs: dateNow() * 1000, isEmpty: true }
  const { beginning } =
    (await readFirstEntry(context)) ??
    (await putFirstEntry(context, randomId(), { ...empty, store: randomUUID() }))
  if (!beginning.isEmpty) throw behind(context.journal, 1, startedLater(beginning.events))
  const id = new Uint8Array(16)
  writeUuid(id, 0, beginning.store, 'store')
  return { id, recordedUs: beginning.recordedUs }
}

/**
 * Returns the applied index for a store that has none yet, after checking that it can follow the journal from entry 1.
 * An empty journal is started from this store.
 */
export async function findAppliedIndex(context: NodeContext): Promise<AppliedIndex> {
  const { journal, native, store, id } = context
  const log = await describeLog(native)
  const first = await readFirstEntry(context)
  const { beginning, author, appliedIndex } = first ?? (await begin(context, log, undefined))
  const isSame = beginning.events === log.events && beginning.tombstones === log.tombstones
  // This node has just started the journal, or was interrupted while it did. Once the journal has more entries, the node
  // has had an applied index, and may have lost its values together with it.
  const isStarting =
    author === id && isSame && (first === undefined || (await journal.last()) === 1)
  // A node that lost its applied index can rejoin a journal that started empty, because its log is a prefix of that
  // journal. But if a repair replaced events by stubs, it would compute different chain hashes from the others.
  const canReplay = beginning.isEmpty && log.stubs === 0 && (author === id || log.isMarked)
  const fits = beginning.store === store && (isStarting || canReplay)
  if (!fits) {
    await native.mark(log.isMarked)
    if (beginning.store !== store)
      throw (log.isMarked ? foreignJournal : nameInUse)(
        journal,
        `belongs to the store ${beginning.store}, and ${context.directory} has the store ${store}`,
      )
    throw behind(
      journal,
      1,
      `does not match the copy in ${context.directory}, which is not one of its nodes, or has lost its applied index to damage`,
    )
  }
  await native.begin(
    beginning.events,
    beginning.tombstones,
    stringifyJson(appliedIndex),
    beginning.isEmpty,
  )
  return appliedIndex
}

/**
 * Starts an empty journal from the store's current state, as 'tetralog journal restore' does. `before` is the store's
 * applied index in its previous journal.
 */
export async function startNewJournal(
  context: NodeContext,
  before: AppliedIndex | undefined,
): Promise<AppliedIndex> {
  const { journal, native } = context
  const log = await describeLog(native)
  const first = (await journal.last()) === 0 ? await begin(context, log, before?.chain) : undefined
  if (first?.author !== context.id) {
    throw invalidArgument(
      'journal',
      `is not empty. ${nameOf(journal)} was left unchanged: choose a name that was never used for the new one`,
    )
  }
  await native.begin(log.events, log.tombstones, stringifyJson(first.appliedIndex), false)
  return first.appliedIndex
}

async function begin(
  { journal, keys, native, directory, store, id }: NodeContext,
  log: LogDescription,
  from: string | undefined,
): Promise<FirstEntry> {
  const { events, tombstones, recordedUs } = log
  const isEmpty = events === 0 && !existsSync(join(directory, 'state'))
  // Mark the store as a node before the put, because from then on other nodes rely on its log as it is.
  await native.mark(true)
  return putFirstEntry({ journal, keys }, id, {
    store,
    events,
    tombstones,
    recordedUs,
    isEmpty,
    from,
  })
}

/**
 * Detects that the journal was replaced by one that was restored from a copy identical to this node's, and moves the
 * node to its start. Returns the new applied index, or undefined if there is no such new journal. Throws if it was
 * restored from a different copy.
 */
export async function restoredAppliedIndex(
  { journal, keys, native, store }: NodeContext,
  current: AppliedIndex,
): Promise<AppliedIndex | undefined> {
  const [item] = await journal.read(0, FIRST_ITEM)
  if (item?.n !== 1) return undefined
  // The journal may have been started with a key that has since left the ring. An entry without a valid MAC is never
  // trusted.
  if (isMacFault(decodeItem(item.item, keys))) return undefined
  const { beginning, appliedIndex } = bootstrapEntryOf({ journal, keys }, item.item)
  if (appliedIndex.journal === current.journal) return undefined
  if (beginning.store !== store)
    throw foreignJournal(
      journal,
      `belongs to the store ${beginning.store}, and this node has the store ${store}`,
    )
  const { events, tombstones } = await describeLog(native)
  if (
    beginning.from !== current.chain ||
    beginning.events !== events ||
    beginning.tombstones !== tombstones
  ) {
    throw foreignJournal(
      journal,
      `was restored from a copy with ${beginning.events} ${beginning.events === 1 ? 'event' : 'events'}, whose state differs from this one with ${events}`,
    )
  }
  await native.begin(events, tombstones, stringifyJson(appliedIndex), false)
  return appliedIndex
}
