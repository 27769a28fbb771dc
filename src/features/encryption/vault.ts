// The vault: another store, in which each subject is an entity. Its newest event is the wrapped data key, or says that the
// subject is erased.

import { CodedError, hasCode, keyError } from '../../base/errors.js'
import { KEY_BYTES, type KeyRing } from '../../base/secrets.js'
import { opened, sealed } from '../../log/codec/cipher.js'
import { vaultErrors } from '../../log/codec/envelope.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { LogQuery } from '../../log/read/query.js'
import { newestPosition } from '../../log/read/session.js'
import { readEachLatest } from '../../log/read/single-events.js'
import type { ExpectedVersion, RecordedEvent } from '../../types/index.js'
import { compactStore } from '../deletion/compact.js'
import { deleteEvents } from '../deletion/delete.js'

const KEY = 'key'
export const ERASED = 'erased'
const KEYS: readonly CheckedFilter[] = [{ fact: [KEY] }]
/** The most subjects of one call of the vault. */
const SUBJECTS_AT_ONCE = 1024

export const UNKNOWN_MASTER_KEY =
  'no master key in encryption.keys opens its data key: add the key that the vault was written with'

function* inParts<T>(items: readonly T[]): Generator<readonly T[]> {
  for (let at = 0; at < items.length; at += SUBJECTS_AT_ONCE) {
    yield items.slice(at, at + SUBJECTS_AT_ONCE)
  }
}

/** Returns those of some subjects that a vault has erased. That needs no master key. */
export async function erasedAmong(
  vault: StoreContext,
  subjects: readonly string[],
): Promise<string[]> {
  const events = await readEachLatest(vault.session, subjects)
  return subjects.filter((_, nth) => events[nth]?.fact === ERASED)
}

export class Vault {
  readonly store: StoreContext
  readonly #ring: KeyRing

  constructor(store: StoreContext, ring: KeyRing) {
    this.store = store
    this.#ring = ring
  }

  /** Rejects if the ring does not open the newest key, so that a wrong ring adds no keys that the right one cannot open. */
  async checkRing(): Promise<void> {
    const newest = await new LogQuery(this.store.session, KEYS, { backwards: true }).first()
    if (newest === undefined || this.unwrap(newest) !== undefined) return
    throw keyError('unknown', `The vault cannot be used: ${UNKNOWN_MASTER_KEY}.`)
  }

  /** Returns the newest event of each subject. */
  async newest(subjects: readonly string[]): Promise<(RecordedEvent | undefined)[]> {
    const events: (RecordedEvent | undefined)[] = []
    for (const part of inParts(subjects)) {
      events.push(...(await readEachLatest(this.store.session, part)))
    }
    return events
  }

  /** Returns the data key of an event, if the ring opens it. */
  unwrap(event: RecordedEvent): Uint8Array | undefined {
    if (event.fact !== KEY) return undefined
    const wrapped = event.bytes()
    for (const master of this.#ring) {
      const key = opened(master, event.entity, wrapped)
      if (key?.length === KEY_BYTES) return key
    }
    return undefined
  }

  /** Appends a data key, and syncs it. Returns false if the subject has another version than expected. */
  async put(subject: string, key: Uint8Array, expect: ExpectedVersion): Promise<boolean> {
    const payload = sealed(this.#ring[0], subject, key)
    try {
      await this.#append({ entity: subject, fact: KEY, payload, expect })
      return true
    } catch (error) {
      if (hasCode(error, 'ERR_WRONG_EXPECTED_VERSION')) return false
      throw error
    }
  }

  async #append(events: object): Promise<void> {
    this.store.session.refuseIfClosed()
    await this.store.queue.append(events, { durability: 'sync' })
  }

  /**
   * Destroys the keys of subjects, and returns the number of those that had one. The mark comes first: no key can be appended
   * after it. Every step may be repeated, so a second call completes one that was interrupted.
   */
  async erase(subjects: readonly string[], onMarked: (subject: string) => void): Promise<number> {
    let keys = 0
    for (const part of inParts(subjects)) {
      const newest = await this.newest(part)
      const unmarked = part.filter((_, nth) => newest[nth]?.fact !== ERASED)
      await this.#append(unmarked.map((entity) => ({ entity, fact: ERASED })))
      for (const subject of part) onMarked(subject)
      keys += (await deleteEvents(this.store, { entity: part, fact: KEY }, undefined)).entities
    }
    await compactStore(this.store, undefined)
    return keys
  }

  /** Appends every key anew under the first master key. Only then are the older events deleted and purged. */
  async rewrap(): Promise<void> {
    const { session } = this.store
    const head = await newestPosition(session)
    if (head < 0) return
    for await (const events of new LogQuery(session, KEYS, { asOf: head }).batches()) {
      const subjects = [...new Set(events.map(({ entity }) => entity))]
      await allOf(subjects.map((subject) => this.#renew(subject, head)))
    }
    await deleteEvents(this.store, { fact: KEY }, { upTo: head })
    await compactStore(this.store, undefined)
  }

  /** Resolves when a subject is erased, or has a key after a position. */
  async #renew(subject: string, position: number): Promise<void> {
    for (;;) {
      const [newest] = await this.newest([subject])
      if (newest === undefined || newest.fact === ERASED) return
      if (newest.fact === KEY && newest.position > position) return
      const key = this.unwrap(newest)
      if (key === undefined) {
        const message = `The subject '${subject}' cannot be rewrapped, and no key was deleted: ${UNKNOWN_MASTER_KEY}.`
        throw keyError('unknown', message, subject)
      }
      if (await this.put(subject, key, newest.version)) return
      await this.store.session.catchUp?.()
    }
  }
}

/** Waits for all work, also if some fails, and rejects with the first error. */
export async function allOf(work: readonly Promise<void>[]): Promise<void> {
  for (const result of await Promise.allSettled(work)) {
    if (result.status === 'rejected') throw result.reason
  }
}

/**
 * Says in an error that it is the vault's. Whatever the vault has written, an append to the store has not. `call` names a call
 * that changes only the vault, and may have done so in part.
 */
export function ofVault(error: unknown, call?: string): unknown {
  if (!(error instanceof CodedError) || error.code === 'ERR_KEY') return error
  const { code, written: _, ...details } = error
  const advice =
    call === undefined
      ? ''
      : ` ${call} may have taken effect in part: call it again when that is resolved.`
  const message = `The vault has failed. ${error.message}${advice}`
  const written = call === undefined ? false : 'unknown'
  const fields = { code, message, written, retryable: error.retryable } as const
  const told = new CodedError(fields, details, { cause: error })
  vaultErrors.add(told)
  return told
}
