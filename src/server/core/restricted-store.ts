// The store as a limited token sees it. Every protocol gets this store instead of the whole one, so the limits are enforced here
// alone. What is not listed is denied.

import { hash } from 'node:crypto'
import { forbiddenIfLimited, overloaded } from '../../base/errors.js'
import { REFUSE_LOST_STATE } from '../../features/folds/calls.js'
import { AppendQueue } from '../../log/append/append-queue.js'
import { type AppendSettings, endsOf } from '../../log/append/packed.js'
import { APPEND_CALL, CATCH_UP, LOCK, SYNC } from '../../log/calls.js'
import { Packer } from '../../log/codec/packer.js'
import type { StoreContext } from '../../log/context.js'
import { StoreInfo } from '../../log/info.js'
import { writeFilter } from '../../log/read/filter-packer.js'
import { StateLog } from '../../log/state/state-log.js'
import { overRpc } from '../../log/state/values.js'
import type { Writer } from '../../log/writer.js'
import { APPEND, EXPECT } from '../../native/layouts.js'
import { newContext } from '../../open/embedded.js'
import { DEFAULT_IN_FLIGHT_BYTES } from '../../open/remote.js'
import { appendSettingsOf } from '../../open/shared/open.js'
import { RemoteAppends } from '../../rpc/remote-appends.js'
import { contextOf, type Store, storeOf } from '../../store.js'
import type { Restriction } from './claim.js'
import { RestrictedSession } from './restricted-session.js'

/** Returns the settings that a server gives to the appends of its clients. */
export const clientSettingsOf = ({ shared }: StoreContext): AppendSettings =>
  shared === undefined ? { maxPayloadBytes: 0, durability: 0 } : appendSettingsOf(shared)

export class RestrictedStores {
  readonly #whole: Store
  /** A store has buffers, so an idle token does not keep its own. */
  readonly #stores = new WeakMap<Restriction, WeakRef<Store>>()

  constructor(whole: Store) {
    this.#whole = whole
  }

  of(restriction: Restriction | undefined): Store {
    if (restriction === undefined) return this.#whole
    let store = this.#stores.get(restriction)?.deref()
    if (store === undefined) {
      store = storeOf(restrictedContext(contextOf(this.#whole, 'serve'), restriction))
      this.#stores.set(restriction, new WeakRef(store))
    }
    return store
  }
}

const packer = new Packer()

function pack(write: () => void): Uint8Array {
  packer.reset()
  write()
  return new Uint8Array(packer.written())
}

function restrictedContext(whole: StoreContext, restriction: Restriction): StoreContext {
  const packed = pack(() => writeFilter(packer, restriction))
  const session = new RestrictedSession(whole.session, restriction, packed)
  const writer = restrictedWriter(whole.writer, packed)
  const queue = new AppendQueue(whole.shared?.maxPayloadBytes ?? Number.NaN)
  const appends = new RemoteAppends({
    rpc: { call: (_, submission) => writer.call(APPEND_CALL, submission), drop() {} },
    settings: clientSettingsOf(whole),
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
    ...newContext(session, queue),
    state: new StateLog(session, overRpc(writer)),
    maySaveState: false,
    isLimited: true,
  }
}

function restrictedWriter(whole: Writer, packed: Uint8Array): Writer {
  const entry = pack(() => {
    // An older writer refuses the entry, with an error that quotes this name.
    packer.lengthAndText('limited tokens need a newer writer: upgrade it', 'entity')
    packer.u8(EXPECT.restriction)
    packer.u32(packed.length)
    packer.raw(packed)
  })
  const tenant = hash('sha256', packed, 'base64url')
  /** The calls that are allowed, each with the function that restricts its arguments. */
  const allowed = new Map<object, (args: never) => unknown>([
    [APPEND_CALL, (submission: Uint8Array) => withEntry(submission, entry)],
    // Otherwise a tenant could hold the lock of another's entity.
    [LOCK, (key: string) => `${tenant} ${key}`],
    [SYNC, () => undefined],
    [CATCH_UP, () => undefined],
  ])
  return {
    isOverRpc: true,
    async call(declared, args, call) {
      // It has saved no state, so it has lost none.
      if (declared.name === REFUSE_LOST_STATE.name) return undefined as never
      const restrict = allowed.get(declared)
      if (restrict === undefined) throw forbiddenIfLimited(declared.action, declared.right)
      return await whole.call(declared, restrict(args as never) as typeof args, call)
    },
    beginClosing() {},
    async close() {},
  }
}

/** The most bytes that a restriction may add to one submission. Its sender has not paid for them. */
const MAX_ADDED_BYTES = 64 << 20

/** Copies a submission, with an entry before the expected versions of each append. */
function withEntry(submission: Uint8Array, entry: Uint8Array): Uint8Array {
  const ends = endsOf(submission)
  const added = ends.length * entry.length
  if (added > MAX_ADDED_BYTES)
    throw overloaded('A limited token has sent too many appends at once: send fewer.', added)
  const out = Buffer.allocUnsafe(submission.length + added)
  let [start, at] = [0, 0]
  for (const end of ends) {
    const length = end - start + entry.length
    out.set(submission.subarray(start, start + APPEND.bytes), at)
    out.set(entry, at + APPEND.bytes)
    out.set(submission.subarray(start + APPEND.bytes, end), at + APPEND.bytes + entry.length)
    out.writeUInt32LE(length, at + APPEND.length)
    const count = Math.min(out.readUInt32LE(at + APPEND.expectCount) + 1, 0xffff_ffff)
    out.writeUInt32LE(count, at + APPEND.expectCount)
    start = end
    at += length
  }
  return out
}
