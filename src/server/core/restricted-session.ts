// Enforces a limited token's restriction on reads. Every method of the engine is either narrowed or refused here, so a new
// method does not compile until it has a rule.

import type { NativeRead, NativeStore } from '../../core/addon/binding.js'
import type { Engine } from '../../core/addon/engine.js'
import { removalsOf } from '../../core/addon/engine.js'
import { SPEC_KIND } from '../../core/addon/layouts.js'
import { fromData, toData } from '../../core/errors/error-data.js'
import { forbiddenIfLimited, fromNative, TetralogError } from '../../core/errors/errors.js'
import type { Health } from '../../core/health/health.js'
import type { Info } from '../../core/info.js'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countPurged } from '../../core/read/missed.js'
import { ReadTurns } from '../../core/read/read-turns.js'
import { Session, type WaitingRead } from '../../core/read/session.js'
import { readLatest } from '../../core/read/single-events.js'
import { querySpec, streamSpec } from '../../core/read/spec.js'
import type { WakeUps } from '../../core/read/wake-ups.js'
import { OwnDeletions } from './own-deletions.js'
import type { Restriction } from './restriction.js'

/** Like the session of a remote store, it makes no point reads: every event comes from a read that the engine narrows. */
export class RestrictedSession extends Session {
  override readonly health: Health
  override readonly turns: ReadTurns
  readonly restriction: Restriction
  readonly deletions: OwnDeletions
  readonly #whole: Session

  constructor(whole: Session, restriction: Restriction) {
    const turns = new ReadTurns(false)
    const deletions = new OwnDeletions(whole, restriction)
    const newestOf = async (entity: string): Promise<number> =>
      (await readLatest(this, entity))?.version ?? -1
    super(
      restrictedEngine(whole, restriction, deletions, newestOf, turns),
      undefined,
      undefined,
      restrictedWakeUps(whole.wakeUps, restriction.packed),
    )
    this.#whole = whole
    this.followConversionsOf(whole)
    this.turns = turns
    this.restriction = restriction
    this.deletions = deletions
    this.health = whole.health
    this.catchUp = whole.catchUp
    this.readsOwnCopy = true
  }

  /**
   * Returns a hash that changes exactly when a deletion or redaction changes what this token sees of a stream. Returns
   * undefined while the token sees all events up to `version` intact.
   */
  async fingerprintOf(entity: string, version: number): Promise<string | undefined> {
    const { addon } = this.#whole
    const { packed, hasScopes } = this.restriction
    if (!hasScopes && removalsOf(addon) === 0 && !addon.hasLost) return undefined
    const { intact, hash } = await this.turns
      .run(() => addon.fingerprint(narrowed(streamSpec(entity, {}, version + 1), packed)))
      .then((json) => parseJson(json) as { intact: number; hash: string }, throwWithoutNames)
    return !hasScopes && intact === version + 1 ? undefined : hash
  }

  /** Whether expired events that `countMissed()` leaves out, because their owner is unknown, may have matched. */
  async mayOwnPurged(filters: readonly CheckedFilter[]): Promise<boolean> {
    const count = () => countPurged(this.#whole, this.restriction.ofUnknownOwner(filters), {})
    return (await this.turns.once(count).catch(throwWithoutNames)) > 0
  }

  /**
   * Its clients use the epochs of `deletions`. Comparing those with the store's would reveal the deletions of other tenants.
   */
  override isAtEpoch(): boolean {
    return false
  }

  /** Despite its type, this has only the methods of `Engine`. */
  override get addon(): NativeStore {
    return this.native as NativeStore
  }

  override get closed(): boolean {
    return this.#whole.closed
  }

  override get answer(): Uint8Array {
    return this.#whole.answer
  }

  override copyInlineResult(length: number): Uint8Array {
    return this.#whole.copyInlineResult(length)
  }

  override refuseIfClosed(): void {
    this.#whole.refuseIfClosed()
  }

  override wait(read: WaitingRead): void {
    this.#whole.wait(read)
  }

  override done(read: WaitingRead): void {
    this.#whole.done(read)
  }
}

const RESTRICTED = Uint8Array.of(SPEC_KIND.restricted)

const narrowed = (spec: Uint8Array, packed: Uint8Array): Uint8Array =>
  Buffer.concat([RESTRICTED, packed, spec])

const refuse = (action: string) => (): never => {
  throw forbiddenIfLimited(action, 'read')
}

const reject = (action: string) => async (): Promise<never> => refuse(action)()

/** Rethrows an error without the names of damaged entities, which may belong to other tenants. */
function throwWithoutNames(thrown: unknown): never {
  const error = fromNative(thrown)
  if (!(error instanceof TetralogError) || error.code !== 'ERR_CORRUPT') throw error
  const damage = error.damage.map((one) => ({ ...one, entities: [] }))
  throw fromData({ ...toData(error), damage })
}

/** Passes the errors of all methods of an object through `throwWithoutNames`. */
function withoutNamesInErrors<T extends object>(methods: T): T {
  for (const [name, method] of Object.entries(methods)) {
    if (typeof method !== 'function') continue
    Reflect.set(methods, name, (...args: unknown[]): unknown => {
      try {
        const result: unknown = method(...args)
        return result instanceof Promise ? result.catch(throwWithoutNames) : result
      } catch (error) {
        return throwWithoutNames(error)
      }
    })
  }
  return methods
}

const restrictedRead = (read: NativeRead): NativeRead =>
  withoutNamesInErrors({
    next: (isCold) => read.next(isCold),
    nextNative: (isCold) => read.nextNative(isCold),
    wantPreviousLinks: () => read.wantPreviousLinks(),
    count: (isCold) => read.count(isCold),
    // A query plan would reveal the sizes of whole indexes.
    explain: reject('explain()'),
    cancel: () => read.cancel(),
  })

function restrictedEngine(
  { addon }: Session,
  restriction: Restriction,
  deletions: OwnDeletions,
  newestOf: (entity: string) => Promise<number>,
  turns: ReadTurns,
): Engine {
  const { packed, spelled } = restriction
  const rejectValues = reject('Reading values, snapshots, rules and consumers')
  // The spec is copied before the wait, because its buffer is reused.
  const inTurn =
    <T>(search: (spec: Uint8Array) => Promise<T>) =>
    (spec: Uint8Array) => {
      const own = narrowed(spec, packed)
      return turns.once(() => search(own))
    }
  // A stream that has expired whole must not look new to its tenant. Once it is purged, its scope is unknown.
  async function mayHaveOwned(entity: string): Promise<boolean> {
    if (restriction.hasEntities || (await addon.versionAsync(entity)) >= 0) return false
    const own = { entity: [{ exact: entity }] }
    const count = (spec: Uint8Array) => turns.once(() => addon.missed(spec))
    // An empty list of scopes matches only purged events.
    const purged = new Uint8Array(querySpec([{ ...own, scope: [] }], {}, undefined))
    return (
      (await count(narrowed(querySpec([own], {}, undefined), packed))) + (await count(purged)) > 0
    )
  }
  return withoutNamesInErrors<Engine>({
    read: (spec) => restrictedRead(addon.read(narrowed(spec, packed)) as NativeRead),
    readNow: (spec, out) => addon.readNow(narrowed(spec, packed), out),
    begun: () => restrictedRead(addon.begun()),
    countNow: (spec) => addon.countNow(narrowed(spec, packed)),
    missed: inTurn((spec) => addon.missed(spec)),
    mayHaveExpired: inTurn((spec) => addon.mayHaveExpired(spec)),
    newestLost: inTurn((spec) => addon.newestLost(spec)),
    versionAsync: async (entity) =>
      restriction.owns(entity) ? addon.versionAsync(entity) : newestOf(entity),
    // Hidden and expired events of the token's entities count whatever their scope, because compaction removes an event's
    // scope.
    async lastVersion(entity) {
      if (!restriction.names(entity)) return newestOf(entity)
      const last = await addon.lastVersion(entity)
      if (!restriction.hasScopes) return last
      const own = await newestOf(entity)
      return own === (await addon.versionAsync(entity)) ? Math.max(own, last) : own
    },
    async newestExpired(entity, ...rest) {
      const isOwn =
        restriction.names(entity) || (await newestOf(entity)) >= 0 || (await mayHaveOwned(entity))
      return isOwn ? addon.newestExpired(entity, ...rest) : -1
    },
    newestExpiredNow: (entity, ...rest) =>
      restriction.names(entity) ? addon.newestExpiredNow(entity, ...rest) : null,
    async isChangedSince(_, since) {
      await deletions.update()
      return since !== deletions.epoch
    },
    // Each restriction has its own idempotency keys: see crates/core/src/submission/restricted_keys.rs.
    appended: (id) => addon.appendedWithin(spelled, id),
    isUnusedNow: (id) => addon.isUnusedNow(id, spelled),
    entitiesFor: async () => [],
    info: () => stringifyJson({ ...(parseJson(addon.info()) as Info), damage: [] }),
    infoState: () => addon.infoState(),

    // These reveal how busy the store is, and the short hash that a checkpoint needs.
    async head() {
      const head = await addon.head()
      await deletions.update()
      return head
    },
    newest: () => addon.newest(),
    linkStart: (position) => addon.linkStart(position),
    catchUpNow: () => addon.catchUpNow(),
    changeCountNow: () => addon.changeCountNow(),
    // The server needs these two. It sends its clients the epoch of `deletions` instead.
    get deletionEpoch() {
      return addon.deletionEpoch
    },
    get expiries() {
      return addon.expiries
    },
    get hasExpired() {
      return addon.hasExpired
    },
    get hasLost() {
      return addon.hasLost
    },

    stateGet: rejectValues,
    stateGetMany: rejectValues,
    stateList: rejectValues,
    hasExpiredBy: rejectValues,
    stats: reject('stats()'),
    identify: reject('import()'),
    verify: refuse('verify()'),
    recomputeRoot: reject('verify()'),
    server: { signHead: reject('Signing a head'), proveEvent: reject('Proving an event') },
    close: reject('close()'),
  })
}

function restrictedWakeUps(whole: WakeUps, packed: Uint8Array): WakeUps {
  return withoutNamesInErrors<WakeUps>({
    wait: (one, spec) => whole.wait(one, narrowed(spec, packed)),
    get upTo() {
      return whole.upTo
    },
    newId: () => whole.newId(),
    stop: (one) => whole.stop(one),
    keepProcessAlive: () => whole.keepProcessAlive(),
    release: () => whole.release(),
    notify: (isElsewhere) => whole.notify(isElsewhere),
    updatePosition: (one) => whole.updatePosition(one),
  })
}
