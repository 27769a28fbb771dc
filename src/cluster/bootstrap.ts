// Bootstraps a node: it begins a journal, or finds its applied index in one.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { invalidArgument } from '../base/errors.js'
import { dateNow, now, parseJson, stringifyJson, wait } from '../base/platform.js'
import { writeUuid } from '../log/codec/uuid.js'
import type { NativeNode, NativeOrigin } from '../native/binding.js'
import {
  type AppliedIndex,
  type BootstrapEntry,
  bootstrapEntryOf,
  type KeyedJournal,
} from './chain.js'
import {
  behind,
  isUnavailable,
  nameOf,
  ofAnother,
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
  extends Pick<BootstrapEntry, 'events' | 'forgettings' | 'recordedUs'> {
  readonly isMarked: boolean
  /** Number of events that repairs have replaced by stubs. */
  readonly stubs: number
}

/** A store that is open as a node. */
export interface NodeContext extends KeyedJournal {
  readonly native: NativeNode
  readonly directory: string
  /** The ids of the store and of the node. */
  readonly store: string
  readonly id: string
}

type First = ReturnType<typeof bootstrapEntryOf>

export const describe = async (native: NativeNode): Promise<LogDescription> =>
  parseJson(await native.describe()) as LogDescription

/** Retries a step for some time while the journal is unavailable. */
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
      if (!isUnavailable(error)) throw error
      if (now() >= until)
        throw withAdvice(error, 'Check its address and credentials, and that its server runs.')
    }
  }
}

/** Returns undefined if the journal is empty. */
async function readFirst(own: KeyedJournal): Promise<First | undefined> {
  const { journal } = own
  const [first] = await journal.read(0, FIRST_ITEM)
  if (first === undefined) return undefined
  if (first.n > 1) throw pruned(journal, 1, first.n)
  return bootstrapEntryOf(own, first.item)
}

/** Puts item 1. Returns the one that is there afterwards, which may be another node's. */
async function putFirst(
  own: KeyedJournal,
  author: string,
  beginning: BootstrapEntry,
): Promise<First> {
  const { journal, keys } = own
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
  if (await journal.put(1, item, new Uint8Array())) return bootstrapEntryOf(own, item)
  const first = await readFirst(own)
  if (first === undefined)
    throw unavailable(
      journal,
      'it has no entries, but refuses the first one. If it was emptied, use a new name',
    )
  return first
}

const BEGAN_LATER = (events: number): string =>
  `began when the store had ${events === 0 ? 'values' : 'events'} already, which only the nodes have`

/** Returns the store that an empty directory has to become. It is a new one if the journal is empty. */
export async function originOf(own: KeyedJournal): Promise<NativeOrigin> {
  const empty = { events: 0, forgettings: 0, recordedUs: dateNow() * 1000, isEmpty: true }
  const { beginning } =
    (await readFirst(own)) ??
    (await putFirst(own, randomId(), { ...empty, store: crypto.randomUUID() }))
  if (!beginning.isEmpty) throw behind(own.journal, 1, BEGAN_LATER(beginning.events))
  const id = new Uint8Array(16)
  writeUuid(id, 0, beginning.store, 'store')
  return { id, recordedUs: beginning.recordedUs }
}

/** Finds the applied index of a store that has none. It begins the journal if that is empty. */
export async function findAppliedIndex(own: NodeContext): Promise<AppliedIndex> {
  const { journal, native, store, id } = own
  const log = await describe(native)
  const first = await readFirst(own)
  const { beginning, author, appliedIndex } = first ?? (await begin(own, log, undefined))
  const isSame = beginning.events === log.events && beginning.forgettings === log.forgettings
  // A node whose applied index was lost has a part of what a journal has, if that began with nothing.
  const fits =
    beginning.store === store &&
    // With stubs for events that other nodes have, it would compute other links than they do.
    (first === undefined || log.stubs === 0) &&
    (author === id ? isSame || beginning.isEmpty : beginning.isEmpty && log.isMarked)
  if (!fits) {
    await native.mark(log.isMarked)
    if (beginning.store !== store)
      throw ofAnother(
        journal,
        `belongs to the store ${beginning.store}, and ${own.directory} has the store ${store}`,
      )
    throw behind(
      journal,
      1,
      `does not match the copy in ${own.directory}, which is not one of its nodes, or has lost its applied index to damage`,
    )
  }
  await native.begin(
    beginning.events,
    beginning.forgettings,
    stringifyJson(appliedIndex),
    beginning.isEmpty,
  )
  return appliedIndex
}

/** Begins a journal that is empty with a store as it is. `before` is its applied index in the journal that it had. */
export async function beginAnew(
  own: NodeContext,
  before: AppliedIndex | undefined,
): Promise<AppliedIndex> {
  const { journal, native } = own
  const log = await describe(native)
  const first = (await journal.last()) === 0 ? await begin(own, log, before?.chain) : undefined
  if (first?.author !== own.id) {
    throw invalidArgument(
      'journal',
      `is not empty. ${nameOf(journal)} stays as it is: give the new one a name that was never used`,
    )
  }
  await native.begin(log.events, log.forgettings, stringifyJson(first.appliedIndex), false)
  return first.appliedIndex
}

async function begin(
  { journal, keys, native, directory, store, id }: NodeContext,
  log: LogDescription,
  from: string | undefined,
): Promise<First> {
  const { events, forgettings, recordedUs } = log
  const isEmpty = events === 0 && !existsSync(join(directory, 'state'))
  // Before the put, because from then on others rely on the log as it is.
  await native.mark(true)
  return putFirst({ journal, keys }, id, { store, events, forgettings, recordedUs, isEmpty, from })
}

/** Returns the applied index in a journal that was restored from a copy like this one. Throws if it was from another copy. */
export async function restoredAppliedIndex(
  { journal, keys, native, store }: NodeContext,
  own: AppliedIndex,
): Promise<AppliedIndex | undefined> {
  const [item] = await journal.read(0, FIRST_ITEM)
  if (item?.n !== 1) return undefined
  // A journal may have been begun under a key that has left the ring since. No entry without a right MAC is taken.
  if (isMacFault(decodeItem(item.item, keys))) return undefined
  const { beginning, appliedIndex } = bootstrapEntryOf({ journal, keys }, item.item)
  if (appliedIndex.journal === own.journal) return undefined
  if (beginning.store !== store)
    throw ofAnother(
      journal,
      `belongs to the store ${beginning.store}, and this node has the store ${store}`,
    )
  const { events, forgettings } = await describe(native)
  if (
    beginning.from !== own.chain ||
    beginning.events !== events ||
    beginning.forgettings !== forgettings
  ) {
    throw ofAnother(
      journal,
      `was restored from a copy with ${beginning.events} ${beginning.events === 1 ? 'event' : 'events'}, whose state differs from this one with ${events}`,
    )
  }
  await native.begin(events, forgettings, stringifyJson(appliedIndex), false)
  return appliedIndex
}
