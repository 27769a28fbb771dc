// The data keys that a store uses. They are cached only while it follows the vault, and so is notified of every
// erasure.

import { pause } from '../../base/platform.js'
import { KEY_BYTES } from '../../base/secrets.js'
import { DataKey, type DataKeys } from '../../log/codec/envelope.js'
import { readHead } from '../../log/read/single-events.js'
import { Follower } from '../../log/subscribe/follower.js'
import type { EventType } from '../../types/index.js'
import { allOf, ERASED, ofVault, UNKNOWN_MASTER_KEY, type Vault } from './vault.js'

const CACHED_KEYS = 65_536
/** The follower needs no news of the keys that are appended between two erasures. */
const IDLE_EVENTS = 1 << 20
const RETRY_MS = 500

export class KeyCache implements DataKeys {
  readonly vault: Vault
  /** Keys that are usable or erased, the oldest first. */
  readonly #cached = new Map<string, DataKey>()
  /** Every key that an event, a state or a call still has. */
  readonly #inUse = new Map<string, WeakRef<DataKey>>()
  readonly #collected = new FinalizationRegistry<string>((subject) => {
    if (this.#inUse.get(subject)?.deref() === undefined) this.#inUse.delete(subject)
  })
  readonly #listeners = new Set<(key: DataKey) => void>()
  #follower: Follower<EventType> | undefined
  /** Where the next follower begins. After a failure that is the start, because the vault may have been restored. */
  #start: number
  #refuseOtherLog = (): void => {}
  #isClosed = false

  static async open(vault: Vault): Promise<KeyCache> {
    try {
      await vault.checkRing()
      return new KeyCache(vault, await readHead(vault.store.session))
    } catch (error) {
      throw ofVault(error)
    }
  }

  private constructor(vault: Vault, start: number) {
    this.vault = vault
    this.#start = start
  }

  get isFollowing(): boolean {
    try {
      this.#refuseOtherLog()
    } catch {
      // A vault that was restored may lack keys that are cached.
      this.#unfollow()
    }
    return this.#follower?.isConnected === true
  }

  cached(subject: string): DataKey | undefined {
    return this.isFollowing ? this.#cached.get(subject) : undefined
  }

  fetch(subjects: readonly string[]): Promise<DataKey[]> {
    return this.#get(subjects, (missing) => this.#readAgain(missing))
  }

  provide(subjects: readonly string[]): Promise<DataKey[]> {
    return this.#get(subjects, async (missing) => {
      // A process that has missed a rotation would wrap them with a master key that is about to be destroyed.
      await this.vault.checkRing()
      await allOf(missing.map((key) => this.#create(key)))
    })
  }

  async #get(
    subjects: readonly string[],
    onMissing: (keys: DataKey[]) => Promise<unknown>,
  ): Promise<DataKey[]> {
    try {
      this.#follow()
      // They exist before they are read, so that an erasure cannot slip in between.
      const keys = subjects.map((subject) => this.#keyOf(subject))
      const missing = await this.#read(keys.filter((key) => this.cached(key.subject) !== key))
      if (missing.length > 0) await onMissing(missing)
      return keys
    } catch (error) {
      throw ofVault(error)
    }
  }

  #keyOf(subject: string): DataKey {
    let key = this.#inUse.get(subject)?.deref()
    if (key === undefined) {
      key = new DataKey(subject)
      this.#inUse.set(subject, new WeakRef(key))
      this.#collected.register(key, subject)
    }
    return key
  }

  /** Caches a key that the vault has shown while `follower` ran, which is notified of what comes later. */
  #cache(key: DataKey, follower: Follower<EventType> | undefined): void {
    if (follower !== this.#follower || (!key.isUsable && !key.isErased)) return
    // A quarter at once, because finding the oldest entry of a map takes longer with each deletion.
    if (this.#cached.size >= CACHED_KEYS) {
      for (const subject of this.#cached.keys()) {
        if (this.#cached.delete(subject) && this.#cached.size <= CACHED_KEYS * 0.75) break
      }
    }
    this.#cached.set(key.subject, key)
  }

  /** Reads keys from the vault. Returns those of which it has no event. */
  async #read(keys: readonly DataKey[]): Promise<DataKey[]> {
    const follower = this.#follower
    const events = await this.vault.newest(keys.map(({ subject }) => subject))
    return keys.filter((key, nth) => {
      const event = events[nth]
      if (event === undefined) return true
      const bytes = this.vault.unwrap(event)
      if (bytes !== undefined) key.set(bytes)
      else if (event.fact === ERASED) this.noteErased(key.subject)
      else key.problem = UNKNOWN_MASTER_KEY
      this.#cache(key, follower)
      return false
    })
  }

  /** A node may not have applied what another one has just written. */
  async #readAgain(keys: readonly DataKey[]): Promise<void> {
    await this.vault.store.session.catchUp?.()
    await this.#read(keys)
  }

  /** A key that is still in use, and that a restored vault lacks, is put there again. */
  async #create(key: DataKey): Promise<void> {
    if (key.isErased) return
    const follower = this.#follower
    const bytes = key.isUsable ? key.bytes : crypto.getRandomValues(new Uint8Array(KEY_BYTES))
    if (!(await this.vault.put(key.subject, bytes, 'none'))) return this.#readAgain([key])
    key.set(bytes)
    this.#cache(key, follower)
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
    const { session } = this.vault.store
    session.refuseIfClosed()
    if (this.#follower === undefined && !this.#isClosed) {
      this.#follower = new Follower(session, [{ fact: [ERASED] }], this.#start)
      this.#follower.unref()
      this.#refuseOtherLog = session.guardLog()
      void this.#watch(this.#follower)
    }
  }

  async #watch(follower: Follower<EventType>): Promise<void> {
    // The next call that needs a key reports what is wrong with the vault.
    const next = () => follower.next(IDLE_EVENTS).catch(() => undefined)
    for (let batch = await next(); batch !== undefined; batch = await next()) {
      for (const { entity } of batch.events) this.noteErased(entity)
    }
    if (follower === this.#follower) this.#unfollow()
    // A projection that is idle needs no key, but has to be notified of erasures.
    const isOpen = () => !this.#isClosed && !this.vault.store.session.closed
    if (isOpen()) await pause(RETRY_MS)
    if (isOpen()) this.#follow()
  }

  #unfollow(): void {
    this.#follower?.close()
    this.#follower = undefined
    this.#refuseOtherLog = () => {}
    this.#start = -1
    this.#cached.clear()
  }

  close(): void {
    this.#isClosed = true
    this.#follower?.close()
    this.#listeners.clear()
  }
}
