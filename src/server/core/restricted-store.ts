// The store as a limited token sees it. Every protocol uses it in place of the whole store. It attaches the token's restriction
// to reads and appends, where the engine enforces it, and denies every call that is not explicitly allowed.

import { APPEND, APPEND_FLAG } from '../../core/addon/layouts.js'
import { AppendQueue } from '../../core/append/append-queue.js'
import { type AppendSettings, endsOf, hasFlag, viewOf } from '../../core/append/packed.js'
import { APPEND_CALL, CATCH_UP, CONFIRM, JOIN_LOCK, LOCK, SYNC } from '../../core/calls/calls.js'
import type { Writer } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import { describe } from '../../core/errors/describe.js'
import {
  bucketError,
  bucketReason,
  coded,
  forbiddenIfLimited,
  hasCode,
  invalidArgument,
  overloaded,
} from '../../core/errors/errors.js'
import { StoreInfo } from '../../core/info.js'
import { type Weak, weakRef } from '../../core/loop/platform.js'
import type { Permission } from '../../core/permissions.js'
import { checkStoredFilters } from '../../core/read/filter.js'
import { StateLog } from '../../core/state/state-log.js'
import { overRpc } from '../../core/state/values.js'
import { withAuthor } from '../../deletion/authors.js'
import { MAY_OWN_PURGED, REFUSE_LOST_STATE } from '../../folds/calls.js'
import { OwnContention } from '../../folds/commands/contention.js'
import { REFUSE_CORRECTED, refuseCorrectedIn } from '../../folds/corrected.js'
import { type Need, NOTE_NEED } from '../../folds/needs.js'
import { newContext } from '../../open/embedded.js'
import { DEFAULT_IN_FLIGHT_BYTES } from '../../open/remote.js'
import { appendSettingsOf } from '../../open/shared/open.js'
import { ENCRYPT_DROPPED } from '../../personal/declaring/calls.js'
import {
  BIND_VAULT,
  type Binding,
  type BindingChange,
  CHECK_ERASURE,
  MAX_CHECKED,
  type PlannedErasure,
  READ_BINDING,
} from '../../personal/vault/calls.js'
import { RemoteAppends } from '../../remote/rpc/remote-appends.js'
import { contextOf, type Store, storeOf } from '../../store.js'
import { RestrictedSession } from './restricted-session.js'
import type { Restriction } from './restriction.js'

/** Returns the settings that a server applies to the appends of its clients. */
export const clientSettingsOf = ({ shared }: StoreContext): AppendSettings =>
  shared === undefined ? { maxPayloadBytes: 0, durability: 0 } : appendSettingsOf(shared)

export class RestrictedStores {
  readonly #whole: Store
  /** Held weakly, so that an idle token does not keep the buffers of its store in memory. */
  readonly #stores = new WeakMap<Restriction, Weak<Store>>()

  constructor(whole: Store) {
    this.#whole = whole
  }

  of(restriction: Restriction | undefined): Store {
    if (restriction === undefined) return this.#whole
    let store = this.#stores.get(restriction)?.deref()
    if (store === undefined) {
      store = storeOf(restrictedContext(contextOf(this.#whole, 'serve'), restriction))
      this.#stores.set(restriction, weakRef(store))
    }
    return store
  }
}

/** Returns the store through which a caller deletes, so that its deletions record the name of its token. */
export function inNameOf(
  store: Store,
  {
    right,
    tokenName,
  }: { readonly right: Permission | undefined; readonly tokenName?: string | undefined },
): Store {
  return right === 'admin' ? storeOf(withAuthor(contextOf(store, 'serve'), tokenName)) : store
}

/**
 * Gives each restriction its own lock keys. Otherwise a tenant could hold the lock of another's entity, or see that it is
 * contended.
 */
const ownKey = ({ digest }: Restriction, key: string): string => `${digest} ${key}`

function restrictedContext(whole: StoreContext, restriction: Restriction): StoreContext {
  const session = new RestrictedSession(whole.session, restriction)
  const writer = restrictedWriter(whole, session)
  const queue = new AppendQueue(
    whole.shared?.maxPayloadBytes ?? Number.NaN,
    undefined,
    whole.queue.schemas,
    whole.queue.declarations,
  )
  queue.unvalidated = whole.queue.unvalidated
  const appends = new RemoteAppends({
    rpc: { call: (_, submission) => writer.call(APPEND_CALL, submission), drop() {} },
    settings: clientSettingsOf(whole),
    declarations: queue.declarations,
    maxInFlightBytes: DEFAULT_IN_FLIGHT_BYTES,
    newest: () => session.native.newest(),
    onOutcomes: (outcomes) => queue.receive(outcomes),
    appendSync() {
      throw forbiddenIfLimited('appendSync()', 'append')
    },
  })
  queue.attach(appends, session.wakeUps)
  const info = new StoreInfo(session, () => {
    const { readOnly, isNode, recovery } = whole.info
    return { readOnly, isNode, recovery }
  })
  return {
    ...{ session, queue, writer, info, time: whole.time, path: undefined },
    ...newContext({ session, queue, writer, info }, () => whole.durability.level, true),
    contention: new OwnContention(whole.contention, (key) => ownKey(restriction, key)),
    state: new StateLog(session, overRpc(writer)),
    maySaveState: false,
    isLimited: true,
    limits: { digest: restriction.digest, deletions: session.deletions },
  }
}

/** The most bytes that a restriction may add to appends in flight. They are not counted in the server's memory budget. */
const MAX_ADDED_BYTES = 64 << 20

/** The refusal to encrypt a field names a consumer or rule, which may be that of another tenant. */
function withoutOwners(error: unknown): never {
  if (!hasCode(error, 'ERR_INVALID_ARGUMENT')) throw error
  throw invalidArgument(
    'events',
    'would encrypt a field that other programs filter on: list it in except, or leave it out',
  )
}

/** The messages of a bucket name its URL, and the hosts that use it. */
function withoutDetails(error: unknown): never {
  const reason = bucketReason(error)
  throw reason ? bucketError(reason, "The server's bucket is not working. Try again later.") : error
}

/** A tenant may erase the subjects that it owns as entities, and all those in a vault other than the store's. */
async function checkErasure(
  whole: Writer,
  restriction: Restriction,
  erasure: PlannedErasure,
): Promise<void> {
  const { vault, subjects, events } = erasure ?? {}
  if (![subjects, events].every((list) => Array.isArray(list) && list.length <= MAX_CHECKED))
    throw invalidArgument('erasure', `must list up to ${MAX_CHECKED} subjects and events`)
  const outside = events.find((one) => !restriction.allows(String(one?.entity), String(one?.scope)))
  if (outside)
    throw forbiddenIfLimited(`Recording an erasure in ${describe(outside.entity)}`, 'append')
  const foreign = subjects.find((subject) => !restriction.owns(String(subject)))
  if (foreign === undefined) return
  const binding = await whole.call(READ_BINDING, vault)
  if (binding !== undefined && binding.vault !== vault) return
  const message = `This token cannot erase ${describe(foreign)}. A limited token needs an entity pattern that covers the subject and no scope pattern, or a vault of its own while the store is bound to another.`
  throw coded('ERR_FORBIDDEN', message, { needed: 'read' })
}

function restrictedWriter(store: StoreContext, session: RestrictedSession): Writer {
  const whole = store.writer
  const { restriction } = session
  const { packed, spelled } = restriction
  let addedBytes = 0
  const append = async (submission: Uint8Array): Promise<Uint8Array> => {
    const bytes = endsOf(submission).length * Math.max(packed.length, spelled.length)
    if (addedBytes + bytes > MAX_ADDED_BYTES)
      throw overloaded(
        'A limited token has too many appends in flight: send fewer at once.',
        addedBytes,
      )
    addedBytes += bytes
    try {
      return await whole.call(APPEND_CALL, withRestriction(submission, restriction))
    } finally {
      addedBytes -= bytes
    }
  }
  // Only a tenant that uses the store's vault knows its id. Others may have vaults of their own, and learn nothing of it.
  const bindingTo = async (vault: string): Promise<Binding | undefined> => {
    const binding = await whole.call(READ_BINDING, vault)
    return binding?.vault === vault ? binding : undefined
  }
  const allowed = new Map<object, (args: never, call: never) => Promise<unknown>>([
    [APPEND_CALL, append],
    [LOCK, (key, call) => whole.call(LOCK, ownKey(restriction, key), call)],
    [JOIN_LOCK, (key, call) => whole.call(JOIN_LOCK, ownKey(restriction, key), call)],
    [SYNC, (_, call) => whole.call(SYNC, undefined, call)],
    [CONFIRM, (position, call) => whole.call(CONFIRM, position, call).catch(withoutDetails)],
    [CATCH_UP, (purpose, call) => whole.call(CATCH_UP, purpose as 'read' | undefined, call)],
    [READ_BINDING, bindingTo],
    [CHECK_ERASURE, (erasure) => checkErasure(whole, restriction, erasure)],
    [
      BIND_VAULT,
      async (change: BindingChange) => {
        if (change?.previous === undefined || !(await bindingTo(change.next?.vault)))
          throw forbiddenIfLimited('Binding the store to a vault', 'append')
        return whole.call(BIND_VAULT, change)
      },
    ],
    [ENCRYPT_DROPPED, (field) => whole.call(ENCRYPT_DROPPED, field).catch(withoutOwners)],
    // A limited token saves no state, so it cannot have lost any.
    [REFUSE_LOST_STATE, async () => {}],
    [REFUSE_CORRECTED, (load) => refuseCorrectedIn(store, load, session)],
    [MAY_OWN_PURGED, (filters) => session.mayOwnPurged(checkStoredFilters(filters, 'over'))],
    // Nor can it use a snapshot, so no rule may take its fold for one that has them.
    [NOTE_NEED, (need: Need) => whole.call(NOTE_NEED, { ...need, fold: undefined })],
  ])
  return {
    isOverRpc: true,
    async call(declared, args, call) {
      const run = allowed.get(declared)
      if (run === undefined) throw forbiddenIfLimited(declared.action, declared.right)
      return (await run(args as never, call as never)) as never
    },
    beginClosing() {},
    async close() {},
  }
}

/**
 * Copies a submission, and adds the restriction to each append. An append with an idempotency key gets the token's own
 * spelling, under which its key may be stored.
 */
function withRestriction(submission: Uint8Array, { packed, spelled }: Restriction): Uint8Array {
  const ends = endsOf(submission)
  const view = viewOf(submission)
  const out = Buffer.allocUnsafe(
    submission.length + ends.length * Math.max(packed.length, spelled.length),
  )
  let [start, at] = [0, 0]
  for (const end of ends) {
    // The engine would read the sender's restriction as events or conditions, which no admission has seen.
    if (view.getUint32(start + APPEND.restrictionLength, true) > 0)
      throw invalidArgument('submission', 'has a restriction of its own')
    const added = hasFlag(submission, start, APPEND_FLAG.once) ? spelled : packed
    const length = end - start + added.length
    out.set(submission.subarray(start, start + APPEND.bytes), at)
    out.set(added, at + APPEND.bytes)
    out.set(submission.subarray(start + APPEND.bytes, end), at + APPEND.bytes + added.length)
    out.writeUInt32LE(length, at + APPEND.length)
    out.writeUInt32LE(added.length, at + APPEND.restrictionLength)
    start = end
    at += length
  }
  return out.subarray(0, at)
}
