// The store as a limited token sees it. Every protocol uses it in place of the whole store. It attaches the token's restriction
// to reads and appends, where the engine enforces it, and denies every call that its part does not allow.

import { APPEND, APPEND_FLAG } from '../../core/addon/layouts.js'
import { AppendQueue } from '../../core/append/append-queue.js'
import { type AppendSettings, endsOf, hasFlag, viewOf } from '../../core/append/packed.js'
import { APPEND_CALL } from '../../core/calls/declared.js'
import type { Writer } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import { forbiddenIfLimited, invalidArgument, overloaded } from '../../core/errors/errors.js'
import { StoreInfo } from '../../core/info.js'
import { type Weak, weakRef } from '../../core/loop/platform.js'
import { assemble } from '../../core/open.js'
import type { LimitedToken } from '../../core/part.js'
import type { Permission } from '../../core/permissions.js'
import { StateLog } from '../../core/state/state-log.js'
import { overRpc } from '../../core/state/values.js'
import { withAuthor } from '../../deletion/authors.js'
import { LIMITED_CALLS, PARTS } from '../../open/parts.js'
import { DEFAULT_IN_FLIGHT_BYTES } from '../../open/remote.js'
import { appendSettingsOf } from '../../open/shared/open.js'
import { knownDeclarations } from '../../personal/hook.js'
import { RemoteAppends } from '../../remote/rpc/remote-appends.js'
import { sharedOptions } from '../../remote/shared/options.js'
import { contextOf, type Store, storeOf } from '../../store.js'
import { RestrictedSession } from './restricted-session.js'
import type { Restriction } from './restriction.js'

/** Returns the settings that a server applies to the appends of its clients. */
export function clientSettingsOf(context: StoreContext): AppendSettings {
  const shared = sharedOptions(context)
  return shared === undefined ? { maxPayloadBytes: 0, durability: 0 } : appendSettingsOf(shared)
}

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

function restrictedContext(whole: StoreContext, restriction: Restriction): StoreContext {
  const session = new RestrictedSession(whole.session, restriction)
  const { digest } = restriction
  const token: LimitedToken = {
    whole,
    digest,
    session,
    append: restrictedAppends(whole.writer, restriction),
    allows: (entity, scope) => restriction.allows(entity, scope),
    owns: (entity) => restriction.owns(entity),
    mayOwnPurged: (filters) => session.mayOwnPurged(filters),
  }
  const writer = restrictedWriter(token)
  const queue = new AppendQueue(
    sharedOptions(whole)?.maxPayloadBytes ?? Number.NaN,
    undefined,
    whole.queue.schemas,
  )
  queue.unvalidated = whole.queue.unvalidated
  const appends = new RemoteAppends({
    rpc: { call: (_, submission) => writer.call(APPEND_CALL, submission), drop() {} },
    settings: clientSettingsOf(whole),
    declarations: knownDeclarations(whole.session),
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
  const limits = { digest, deletions: session.deletions }
  // The server checks the token's own permission, and 'append' is the highest that a limited one can have.
  const access = {
    mode: 'connected',
    permission: 'append',
    isLimited: true,
    maySaveState: false,
    limits,
  } as const
  const state = new StateLog(session, overRpc(writer))
  const context = assemble(
    { access, session, queue, writer, state, info, path: undefined, time: whole.time },
    PARTS,
  )
  for (const part of PARTS) part.attachLimited?.(context, token)
  return context
}

function restrictedWriter(token: LimitedToken): Writer {
  return {
    async call(declared, args, call) {
      const handler = LIMITED_CALLS.get(declared)
      if (handler === undefined) throw forbiddenIfLimited(declared.action, declared.right)
      return (await handler.run(token, args as never, call as never)) as never
    },
    beginClosing() {},
    async close() {},
  }
}

/** The most bytes that a restriction may add to appends in flight. They are not counted in the server's memory budget. */
const MAX_ADDED_BYTES = 64 << 20

function restrictedAppends(whole: Writer, restriction: Restriction): LimitedToken['append'] {
  const { packed, spelled } = restriction
  let addedBytes = 0
  return async (submission) => {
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
