// Caches the data keys that a store uses. The cache is used only while it follows the vault's log, and so learns of
// every erasure.

import {
  fillRandom,
  finalizationRegistry,
  pause,
  type Weak,
  weakRef,
} from '../../core/loop/platform.js'
import { longWait, Task } from '../../core/loop/task.js'
import { LogQuery } from '../../core/read/query.js'
import { newestPosition, type Session } from '../../core/read/session.js'
import { Follower } from '../../core/subscribe/follower.js'
import { KEY_BYTES } from '../../files/secrets.js'
import type { EventType, RecordedEvent } from '../../types/index.js'
import { DataKey, type DataKeys, type ErrorKey, INDEX_KEY } from '../codec/envelope.js'
import { ERASED } from '../codec/vault-facts.js'
import { dataKeys } from '../hook.js'
import { ErrorKeys } from './error-keys.js'
import type { VaultGate } from './gate.js'
import { allOf, ERASURES, inVault, UNKNOWN_MASTER_KEY, type Vault } from './vault.js'

const CACHED_KEYS = 65_536
/**
 * How many events the follower may skip without reporting progress. It needs only erasures, not the keys in between.
 */
const IDLE_EVENTS = 1 << 20
const RETRY_MS = 500

type ReadableVault = Pick<Vault, 'newest' | 'unwrap'>

/** Returns the reading side of a store's vault, if this process has the keys. */
export function vaultSessionOf(session: Session): Session | undefined {
  const keys = dataKeys(session)
  return keys instanceof KeyCache ? keys.gate.store.session : undefined
}

export class KeyCache implements DataKeys {
  readonly gate: VaultGate
  /** Keys that are usable or erased, oldest first. */
  readonly #cached = new Map<string, DataKey>()
  /** Every key that an event, a state or a call still refers to, so that an erasure reaches it even after eviction. */
  readonly #inUse = new Map<string, Weak<DataKey>>()
  readonly #collected = finalizationRegistry<string>((subject) => {
    if (this.#inUse.get(subject)?.deref() === undefined) this.#inUse.delete(subject)
  })
  readonly #listeners = new Set<(key: DataKey) => void>()
  #follower: Follower<EventType> | undefined
  /**
   * Reports the failures of followers. The task does not schedule their restarts, because any call may start the next
   * follower.
   */
  readonly #task: Task
  /**
   * Where the next follower starts. After a failure it starts from the beginning, because the vault may have been
   * restored.
   */
  #start: number
  /** The vault position of the newest key or erasure that was read or created. */
  #newestSeen = -1
  /** The store's binding covers the vault up to this position, so appends may use those keys. */
  #reliedOn = -1
  #refuseRestoredStore = (): void => {}
  #refuseOtherLog = (): void => {}
  #isClosed = false
  readonly #errorKeys: ErrorKeys
  #erasedUpTo: number
  /**
   * The vault's head at the first `fetch()`. This store has never decrypted data of a subject that was erased by then,
   * so those erasures are no reason to drop an error message.
   */
  #firstHead = Infinity
  /** Starts at infinity, because the first `fetch()` catches up with the vault anyway. */
  #checkedUpTo = Infinity
  #refuseUncheckedLog = (): void => {}
  /** The position of the newest event that `expectErasure()` has reported. */
  #expectedAt = -1
  /** Counts the requests for a catch-up. A request is served once a catch-up that began after it has finished. */
  readonly #catchUps = { requested: 1, served: 0 }
  #catchingUp: Promise<void> | undefined

  /** `start` is a position that the vault had reached before the first key is read. */
  constructor(gate: VaultGate, start: number) {
    this.gate = gate
    this.#start = start
    this.#erasedUpTo = start
    this.#errorKeys = new ErrorKeys(gate)
    this.#task = new Task({
      backoff: [RETRY_MS, RETRY_MS],
      waiting: longWait('The store cannot follow the erasures in its vault, and keeps trying.'),
      listedIn: gate.session.health.conditions,
    })
  }

  get isFollowing(): boolean {
    return this.#hasFollower() && this.#catchUps.served === this.#catchUps.requested
  }

  get vaultProblem(): string | undefined {
    return this.gate.store.session.health.problem
  }

  #hasFollower(): boolean {
    try {
      this.#refuseOtherLog()
    } catch {
      // The vault was restored, and may lack keys that are cached.
      this.#unfollow()
    }
    return this.#follower?.isConnected === true
  }

  has(key: DataKey): boolean {
    return this.#inUse.get(key.subject)?.deref() === key
  }

  cached(subject: string): DataKey | undefined {
    return this.isFollowing ? this.#cached.get(subject) : undefined
  }

  /** Like `cached()`, but ignores pending catch-ups. Appends decrypt nothing, so they need not wait for those. */
  #cachedWithoutCatchUp(subject: string): DataKey | undefined {
    return this.#hasFollower() ? this.#cached.get(subject) : undefined
  }

  provided(subject: string): DataKey | undefined {
    const key = subject === INDEX_KEY ? undefined : this.#cachedWithoutCatchUp(subject)
    if (key === undefined || key.position > this.#reliedOn) return undefined
    try {
      this.#refuseRestoredStore()
      return key
    } catch {
      // The store's binding may be older now. `provide()` advances it again.
      return undefined
    }
  }

  get checkedUpTo(): number {
    try {
      this.#refuseUncheckedLog()
    } catch {
      // The store was restored, so its positions are used again.
      this.#refuseUncheckedLog = () => {}
      this.#checkedUpTo = -1
      this.#expectedAt = -1
    }
    return this.#checkedUpTo
  }

  expectErasure(position: number): void {
    this.#expectedAt = Math.max(this.#expectedAt, position)
    this.#catchUps.requested++
  }

  checkAhead(): void {
    // After a failure, reads simply keep checking tags.
    if (this.isFollowing) this.#joinCatchUp().catch(() => {})
  }

  #joinCatchUp(): Promise<void> {
    this.#catchingUp ??= this.#catchUp().finally(() => {
      this.#catchingUp = undefined
    })
    return this.#catchingUp
  }

  /**
   * Applies all erasures up to the vault's head. `erase()` changes the vault before the store, so this covers every
   * erasure that the store's events have recorded so far.
   */
  async #catchUp(): Promise<void> {
    const { session, store: vault } = this.gate
    const { requested } = this.#catchUps
    const before = this.checkedUpTo
    const upTo = Math.max(session.native.newest(), this.#expectedAt)
    const refuseUncheckedLog = session.pinLog()
    this.#checkedUpTo = Math.min(before, upTo)
    const head = await inVault(newestPosition(vault.session))
    if (!this.#hasFollower()) this.#follow()
    await inVault(this.#readErasures(head))
    this.#firstHead = Math.min(this.#firstHead, head)
    this.#checkedUpTo = upTo
    this.#refuseUncheckedLog = refuseUncheckedLog
    this.#catchUps.served = requested
  }

  async #readErasures(asOf: number): Promise<void> {
    const [after, follower] = [this.#erasedUpTo, this.#follower]
    if (asOf <= after) return
    const query = new LogQuery(this.gate.store.session, ERASURES, { after, asOf })
    for await (const events of query.batches()) for (const event of events) this.#seeErasure(event)
    if (follower === this.#follower) this.#erasedUpTo = Math.max(this.#erasedUpTo, asOf)
  }

  get erasedUpTo(): number {
    return this.#erasedUpTo
  }

  errorKeyFor(erasedUpTo: number): Promise<ErrorKey | undefined> {
    return this.#errorKeys.provide(Math.max(erasedUpTo, this.#firstHead))
  }

  errorKeyOf(generation: number): Promise<ErrorKey | undefined> {
    return this.#errorKeys.fetch(generation)
  }

  async fetch(subjects: readonly string[]): Promise<DataKey[]> {
    for (const { requested } = this.#catchUps; this.#catchUps.served < requested;) {
      await this.#joinCatchUp()
    }
    const { keys, missing, vault } = await this.#read(subjects)
    if (missing.length === 0) return keys
    // If this check fails, assume that the vault is at fault for a missing key, so that no reader skips the events.
    const isComplete = await this.gate.isComplete().catch(() => false)
    for (const key of await inVault(this.#readAgain(vault, missing))) key.isForeign = isComplete
    return keys
  }

  async provide(subjects: readonly string[]): Promise<DataKey[]> {
    const { keys, missing, vault } = await this.#read(subjects)
    if (missing.length > 0) {
      const writable = await this.gate.forNewKeys()
      await inVault(allOf(missing.map((key) => this.#create(vault, writable, key))))
    }
    // Another store may have created the keys, and this store's binding must cover them too.
    if (keys.some(({ isUsable }) => isUsable)) await this.relyOnAll()
    return keys
  }

  /** Returns the key of the blind index. The first store that needs one, and may write to the vault, creates it. */
  async indexKey(): Promise<DataKey> {
    const [key] = (await this.fetch([INDEX_KEY])) as [DataKey]
    if (key.isUsable || !this.gate.mayWrite || this.gate.store.access.isLimited) return key
    const [vault, writable] = [await this.gate.forReading(), await this.gate.forOwnKeys()]
    await inVault(this.#create(vault, writable, key))
    return key
  }

  /** Records in the store's binding all keys and erasures that this cache has seen. */
  async relyOnAll(): Promise<void> {
    const [position, follower] = [this.#newestSeen, this.#follower]
    const refuseRestoredStore = await this.gate.relyOn(position)
    if (follower !== this.#follower) return
    this.#reliedOn = Math.max(this.#reliedOn, position)
    this.#refuseRestoredStore = refuseRestoredStore
  }

  /** Returns the keys of the subjects. `missing` lists those for which the vault has no event. */
  async #read(subjects: readonly string[]) {
    const vault = await this.gate.forReading()
    if (!this.#hasFollower()) this.#follow()
    // The key objects are registered before the vault is read, so that an erasure during the read is not missed.
    const keys = subjects.map((subject) => this.#keyOf(subject))
    const unknown = keys.filter((key) => this.#cachedWithoutCatchUp(key.subject) !== key)
    return { keys, vault, missing: await inVault(this.#readFrom(vault, unknown)) }
  }

  #keyOf(subject: string): DataKey {
    let key = this.#inUse.get(subject)?.deref()
    if (key === undefined) {
      key = new DataKey(subject)
      this.#inUse.set(subject, weakRef(key))
      this.#collected.register(key, subject)
    }
    return key
  }

  /**
   * Caches a key only if the `follower` that ran while it was read is still the current one, so that no later erasure
   * is missed.
   */
  #cache(key: DataKey, follower: Follower<EventType> | undefined): void {
    if (follower !== this.#follower || (!key.isUsable && !key.isErased)) return
    // Evict a quarter at once, because finding a map's oldest entry gets slower with each deletion.
    if (this.#cached.size >= CACHED_KEYS) {
      for (const subject of this.#cached.keys()) {
        if (this.#cached.delete(subject) && this.#cached.size <= CACHED_KEYS * 0.75) break
      }
    }
    this.#cached.set(key.subject, key)
  }

  /** Reads keys from the vault. Returns those for which it has no event. */
  async #readFrom(vault: ReadableVault, keys: readonly DataKey[]): Promise<DataKey[]> {
    const follower = this.#follower
    const events = await vault.newest(keys.map(({ subject }) => subject))
    return keys.filter((key, nth) => {
      const event = events[nth]
      if (event === undefined) return true
      key.isForeign = false
      const bytes = vault.unwrap(event)
      if (bytes !== undefined) this.#use(key, bytes, event.position)
      else if (event.fact === ERASED) this.#seeErasure(event)
      else key.problem = UNKNOWN_MASTER_KEY
      this.#cache(key, follower)
      return false
    })
  }

  #use(key: DataKey, bytes: Uint8Array, position: number): void {
    key.set(bytes)
    key.position = position
    this.#newestSeen = Math.max(this.#newestSeen, position)
  }

  /** Catches up and reads again, because a node may not yet have applied what another node has just written. */
  async #readAgain(vault: ReadableVault, keys: readonly DataKey[]): Promise<DataKey[]> {
    await this.gate.store.session.catchUp?.()
    return await this.#readFrom(vault, keys)
  }

  /**
   * Stores a new key. If the key is still in use but missing from a restored vault, its existing bytes are stored
   * again.
   */
  async #create(vault: ReadableVault, writable: Pick<Vault, 'put'>, key: DataKey): Promise<void> {
    if (key.isErased) return
    const follower = this.#follower
    const bytes = key.isUsable ? key.bytes : fillRandom(new Uint8Array(KEY_BYTES))
    const position = await writable.put(key.subject, bytes, 'none')
    if (position === undefined) return void (await this.#readAgain(vault, [key]))
    this.#use(key, bytes, position)
    this.#cache(key, follower)
  }

  #seeErasure({ entity, position }: RecordedEvent): void {
    this.#newestSeen = Math.max(this.#newestSeen, position)
    this.noteErased(entity)
  }

  noteErased(subject: string): void {
    const key = this.#inUse.get(subject)?.deref()
    if (key === undefined || key.isErased) return
    key.erase()
    for (const listener of [...this.#listeners]) listener(key)
  }

  onErased(listener: (key: DataKey) => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  #follow(): void {
    const { session } = this.gate.store
    if (this.#follower === undefined && !this.#isClosed && !session.closed) {
      this.#follower = new Follower(session, ERASURES, this.#start)
      this.#follower.unref()
      this.#refuseOtherLog = session.pinLog()
      void this.#watch(this.#follower)
    }
  }

  async #watch(follower: Follower<EventType>): Promise<void> {
    const isOpen = () => !this.#isClosed && !this.gate.store.session.closed
    const onFailure = (error: unknown) => void (isOpen() && this.#task.failed(error))
    const next = () => follower.next(IDLE_EVENTS).catch(onFailure)
    for (let batch = await next(); batch !== undefined; batch = await next()) {
      if (batch.live) this.#task.succeeded()
      for (const event of batch.events) this.#seeErasure(event)
      if (follower === this.#follower) this.#erasedUpTo = Math.max(this.#erasedUpTo, batch.upTo)
    }
    if (follower === this.#follower) this.#unfollow()
    // Follow again without waiting for a call: an idle projection fetches no keys, but must still learn of erasures.
    if (isOpen()) await pause(RETRY_MS)
    if (isOpen()) this.#follow()
  }

  #unfollow(): void {
    this.#follower?.close()
    this.#follower = undefined
    this.#refuseOtherLog = () => {}
    this.#start = -1
    this.#erasedUpTo = -1
    if (this.#firstHead < Infinity) this.#firstHead = -1
    this.#newestSeen = -1
    this.#reliedOn = -1
    this.#cached.clear()
  }

  close(): void {
    this.#isClosed = true
    this.#follower?.close()
    this.#listeners.clear()
  }
}
