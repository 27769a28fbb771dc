// The vault is a second store, in which each subject is an entity. Its newest event either holds the wrapped data key,
// or marks the subject as erased. Features reach it only through `gate.ts`.

import { isDeepStrictEqual } from 'node:util'
import { vaultErrors } from '../../core/codec/envelope-type.js'
import type { StoreContext } from '../../core/context.js'
import { CodedError, hasCode, invalidArgument, keyError } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { EVERYTHING } from '../../core/read/filter.js'
import { LogQuery } from '../../core/read/query.js'
import { newestPosition } from '../../core/read/session.js'
import { readEachLatest } from '../../core/read/single-events.js'
import { syncStore } from '../../core/sync.js'
import { compactStore } from '../../deletion/compaction/compact.js'
import { deleteEvents } from '../../deletion/delete.js'
import { KEY_BYTES, type KeyRing } from '../../files/secrets.js'
import type { Checkpoint, ExpectedVersion, Receipt, RecordedEvent } from '../../types/index.js'
import { decryptBytes, encryptBytes } from '../codec/cipher.js'
import { DataKey, ERROR_KEYS, MASTER_KEYS } from '../codec/envelope.js'
import { ERASED, KEY, VAULT_TAG } from '../codec/vault-facts.js'
import { decryptsWith } from '../read/payloads.js'
import { READ_BINDING } from './calls.js'
import { NO_ROTATION, nextRotation, REWRAPPED, type Rotation, wrappingKey } from './master-keys.js'

export const ERASURES: readonly CheckedFilter[] = [{ fact: [ERASED] }]
const KEYS: readonly CheckedFilter[] = [{ fact: [KEY] }]
/** The maximum number of subjects in one call to the vault. */
const SUBJECTS_AT_ONCE = 1024

export const UNKNOWN_MASTER_KEY =
  'no master key in encryption.keys opens its data key: add the key that the vault was written with'

function* inParts<T>(items: readonly T[]): Generator<readonly T[]> {
  for (let at = 0; at < items.length; at += SUBJECTS_AT_ONCE) {
    yield items.slice(at, at + SUBJECTS_AT_ONCE)
  }
}

/** The newest rotation of the master key that this process has seen. */
interface KnownRotation {
  readonly rotation: Rotation
  /** The version of its event, or -1. */
  readonly version: number
  wrappingKey?: Uint8Array
}

export class Vault {
  readonly store: StoreContext
  readonly #ring: KeyRing
  #known: KnownRotation = { rotation: NO_ROTATION, version: -1 }

  /** Rejects if no master key of the ring unwraps the vault's newest data key. */
  static async open(store: StoreContext, ring: KeyRing): Promise<Vault> {
    const vault = new Vault(store, ring)
    await inVault(Promise.all([vault.checkRing(), vault.#readRotation()]))
    return vault
  }

  private constructor(store: StoreContext, ring: KeyRing) {
    this.store = store
    this.#ring = ring
  }

  get mayWrite(): boolean {
    return !this.store.info.readOnly && this.store.access.permission !== 'read'
  }

  /**
   * Rejects if the ring does not unwrap the newest data key. Otherwise a process with the wrong ring could add data
   * keys that the right ring cannot unwrap.
   */
  async checkRing(): Promise<void> {
    const newest = await new LogQuery(this.store.session, KEYS, { backwards: true }).first()
    if (newest === undefined || this.unwrap(newest) !== undefined) return
    throw keyError('unknown', `The vault cannot be used: ${UNKNOWN_MASTER_KEY}.`)
  }

  async #readRotation(): Promise<void> {
    const [event] = await this.newest([MASTER_KEYS])
    const rotation = event?.fact === REWRAPPED ? event.json<Rotation>() : NO_ROTATION
    this.#known = { rotation, version: event?.version ?? -1 }
  }

  /** Returns the newest event of each subject. */
  async newest(subjects: readonly string[]): Promise<(RecordedEvent | undefined)[]> {
    const events: (RecordedEvent | undefined)[] = []
    for (const part of inParts(subjects)) {
      events.push(...(await readEachLatest(this.store.session, part)))
    }
    return events
  }

  /** Returns the data key in a vault event, if a master key of the ring unwraps it. */
  unwrap(event: RecordedEvent, ring: readonly Uint8Array[] = this.#ring): Uint8Array | undefined {
    if (event.fact !== KEY) return undefined
    const wrapped = event.bytes()
    for (const master of ring) {
      const key = decryptBytes(master, event.entity, wrapped)
      if (key?.length === KEY_BYTES) return key
    }
    return undefined
  }

  /** Returns the subjects of the events for which the vault has neither the right key nor an erasure. */
  async unreadableSubjects(
    events: readonly RecordedEvent[],
  ): Promise<{ withoutKey: string[]; withOtherKey: string[] }> {
    const bySubject = new Map<string, RecordedEvent[]>()
    for (const event of events) {
      const { subject } = event
      if (subject !== undefined && bySubject.get(subject)?.push(event) === undefined)
        bySubject.set(subject, [event])
    }
    const subjects = [...bySubject.keys()]
    let newest = await this.newest(subjects)
    if (newest.includes(undefined)) {
      await newestPosition(this.store.session)
      newest = await this.newest(subjects)
    }
    const withoutKey = subjects.filter((_, nth) => newest[nth] === undefined)
    const withOtherKey = subjects.filter((subject, nth) => {
      const bytes = newest[nth] && this.unwrap(newest[nth])
      // An erased subject, or a key under an unknown master key, is not a mismatch.
      if (bytes === undefined) return false
      const key = new DataKey(subject)
      key.set(bytes)
      return bySubject.get(subject)?.some((event) => !decryptsWith(event, key))
    })
    return { withoutKey, withOtherKey }
  }

  /** Whether this store is itself bound to a vault, which means that it is not a vault. */
  async hasOwnVault(): Promise<boolean> {
    return (await this.store.writer.call(READ_BINDING, '')) !== undefined
  }

  async hasReached(checkpoint: Checkpoint): Promise<boolean> {
    if (checkpoint === '') return true
    const { session } = this.store
    const isThere = () =>
      new LogQuery(session, EVERYTHING, { after: checkpoint }).first().then(
        () => true,
        (error: unknown) => {
          if (hasCode(error, 'ERR_POSITION_AHEAD') || hasCode(error, 'ERR_CHECKPOINT_DIVERGED'))
            return false
          throw error
        },
      )
    // This process's view of the vault may merely lag behind its writer, so catch up and check again.
    return (await isThere()) || newestPosition(session).then(isThere)
  }

  /** Syncs the vault, and returns the position up to which it is now durable. */
  async sync(): Promise<number> {
    const position = await newestPosition(this.store.session)
    await syncStore(this.store)
    return position
  }

  /**
   * Appends a data key durably. Returns its position, or undefined if the subject does not have the expected version.
   */
  async put(
    subject: string,
    key: Uint8Array,
    version: ExpectedVersion,
  ): Promise<number | undefined> {
    for (;;) {
      const known = this.#known
      known.wrappingKey ??= wrappingKey(this.#ring, known.rotation)
      const payload = encryptBytes(known.wrappingKey, subject, key)
      // The append fails if a rotation has started meanwhile. A limited token cannot see rotations, so it skips that
      // check.
      const expect = {
        [subject]: version,
        ...(!this.store.access.isLimited && { [MASTER_KEYS]: known.version }),
      }
      try {
        return (await this.#append({ entity: subject, fact: KEY, payload }, expect)).position
      } catch (error) {
        if (!hasCode(error, 'ERR_WRONG_EXPECTED_VERSION')) throw error
        if ((error as { entity?: string }).entity === subject) return undefined
        if (known === this.#known) await this.#readNewRotation()
      }
    }
  }

  async #readNewRotation(): Promise<void> {
    await newestPosition(this.store.session)
    await this.#readRotation()
  }

  async #append(events: object, expect?: object | ExpectedVersion): Promise<Receipt> {
    this.store.session.refuseIfClosed()
    return await this.store.queue.append(events, { expect, durability: 'sync' })
  }

  /**
   * Marks subjects as erased, after which no key can be appended for them. Returns the position of the newest mark. A
   * subject is *known* if its mark is not its first event: it had a key, or `markKnown()` was called.
   */
  async markErased(
    subjects: readonly string[],
    onMarked: (subject: string, wasKnown: boolean) => void,
  ): Promise<number> {
    let position = -1
    for (const part of inParts(subjects)) {
      const newest = await this.newest(part)
      const unmarked = part.filter((_, nth) => newest[nth]?.fact !== ERASED)
      const marks = unmarked.map((entity) => ({ entity, fact: ERASED, tags: [VAULT_TAG] }))
      const receipt = await this.#append(marks)
      const positions = newest.map((event) => event?.position ?? -1)
      position = Math.max(position, ...positions, unmarked.length > 0 ? receipt.lastPosition : -1)
      for (const [nth, subject] of part.entries()) {
        const event = newest[nth]
        onMarked(subject, event !== undefined && (event.fact !== ERASED || event.version > 0))
      }
    }
    return position
  }

  /** Returns the position at which each of these subjects was first marked as erased. */
  async firstMarks(subjects: readonly string[]): Promise<number[]> {
    const first = new Map<string, number>()
    const marks = [{ entity: subjects.map((exact) => ({ exact })), fact: [ERASED] }]
    for await (const { entity, position } of new LogQuery(this.store.session, marks, {}))
      if (!first.has(entity)) first.set(entity, position)
    return [...first.values()]
  }

  /** Records that erased subjects which never had a key are not mistyped, by marking them a second time. */
  async markKnown(subjects: readonly string[]): Promise<void> {
    for (const part of inParts(subjects))
      await this.#append(part.map((entity) => ({ entity, fact: ERASED, tags: [VAULT_TAG] })))
  }

  /**
   * Deletes the keys of subjects that are marked as erased, and the error keys from before the newest mark,
   * which is at `position`. Returns how many of the subjects had a key.
   */
  async deleteKeys(subjects: readonly string[], position: number): Promise<number> {
    let keys = 0
    for (const part of inParts(subjects))
      keys += (await deleteEvents(this.store, { entity: part, fact: KEY }, undefined)).entities
    const errorKeys = new LogQuery(
      this.store.session,
      [{ entity: [{ prefix: ERROR_KEYS }], fact: [KEY] }],
      {},
    )
    const ended = (await errorKeys.toArray())
      .map(({ entity }) => entity)
      .filter((entity) => Number(entity.slice(ERROR_KEYS.length)) < position)
    for (const part of inParts(ended))
      await deleteEvents(this.store, { entity: part, fact: KEY }, undefined)
    return keys
  }

  /** Removes the deleted keys from the vault's files and from its bucket. */
  async purge(): Promise<void> {
    await compactStore(this.store, { purgeBucket: true })
  }

  /** Appends every key again under the first master key, and only then deletes and purges the older events. */
  async rewrap(): Promise<void> {
    const { session } = this.store
    await this.#recordRotation()
    const head = await newestPosition(session)
    if (head < 0) return
    for await (const events of new LogQuery(session, KEYS, { asOf: head }).batches()) {
      const subjects = [...new Set(events.map(({ entity }) => entity))]
      await allOf(subjects.map((subject) => this.#rewrapKey(subject, head)))
    }
    await deleteEvents(this.store, { fact: KEY }, { upTo: head })
    await this.purge()
  }

  /** Records the rotation. From that event on, no process wraps a data key with any key of this ring but the first. */
  async #recordRotation(): Promise<void> {
    for (;;) {
      await this.#readNewRotation()
      const { rotation, version } = this.#known
      const oldest = await new LogQuery(this.store.session, KEYS, {}).first()
      const inUse = oldest && this.#ring.find((master) => this.unwrap(oldest, [master]))
      const payload = nextRotation(this.#ring, rotation, inUse)
      if (isDeepStrictEqual(payload, rotation)) return
      await this.#append({ entity: MASTER_KEYS, fact: REWRAPPED, payload }, version).catch(
        (error: unknown) => {
          if (!hasCode(error, 'ERR_WRONG_EXPECTED_VERSION')) throw error
        },
      )
    }
  }

  /** Rewraps a subject's key, unless the subject is erased or already has a key after `position`. */
  async #rewrapKey(subject: string, position: number): Promise<void> {
    for (;;) {
      const [newest] = await this.newest([subject])
      if (newest === undefined || newest.fact === ERASED) return
      if (newest.fact === KEY && newest.position > position) return
      const key = this.unwrap(newest)
      if (key === undefined) {
        const message = `The subject '${subject}' cannot be rewrapped, and no key was deleted: ${UNKNOWN_MASTER_KEY}.`
        throw keyError('unknown', message, subject)
      }
      if ((await this.put(subject, key, newest.version)) !== undefined) return
      await this.store.session.catchUp?.()
    }
  }
}

export function refuseOwnVault(store: StoreContext, vault: Vault): void {
  if (store.info.id !== vault.store.info.id) return
  const problem = 'is the store itself, whose backups would keep erased keys: use another store'
  throw invalidArgument('options.encryption.vault', problem)
}

/** Waits for all promises to settle, and then rejects with the first error, if any. */
export async function allOf(work: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(work)) {
    if (result.status === 'rejected') throw result.reason
  }
}

/** Awaits work on the vault, and marks any error as coming from the vault. */
export const inVault = <T>(work: Promise<T>, call?: string): Promise<T> =>
  work.catch((error: unknown) => {
    throw ofVault(error, call)
  })

/**
 * Marks an error as coming from the vault. `written` becomes false, because whatever the vault wrote, the append to the
 * store did not happen. `call` names an operation that changes only the vault, and may have taken effect in part.
 */
export function ofVault(error: unknown, call?: string): unknown {
  if (!(error instanceof CodedError) || error.code === 'ERR_KEY') return error
  const { code, written: _, ...details } = error
  const advice =
    call === undefined
      ? ''
      : ` ${call} may have taken effect in part: call it again when that is resolved.`
  const isRefusal = code === 'ERR_FORBIDDEN' || code === 'ERR_INVALID_ARGUMENT'
  const message = `The vault ${isRefusal ? 'refused a call' : 'failed'}. ${error.message}${advice}`
  const written = call === undefined ? false : 'unknown'
  const fields = { code, message, written, retryable: error.retryable } as const
  const wrapped = new CodedError(fields, details, { cause: error })
  vaultErrors.add(wrapped)
  return wrapped
}
