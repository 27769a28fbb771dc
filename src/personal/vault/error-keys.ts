// Manages the keys of saved error messages that may quote the data of any subject. The messages between two erasures
// form a *generation*, and share a key that the second erasure destroys. A generation is identified by the vault
// position of the erasure that began it, and its key is created for its first message.

import { keyError } from '../../core/errors/errors.js'
import { fillRandom } from '../../core/loop/platform.js'
import { LogQuery } from '../../core/read/query.js'
import { newestPosition } from '../../core/read/session.js'
import { KEY_BYTES } from '../../files/secrets.js'
import { ERROR_KEYS, type ErrorKey } from '../codec/envelope.js'
import type { VaultGate } from './gate.js'
import { ERASURES } from './vault.js'

interface Generation {
  readonly generation: number
  readonly bytes: Uint8Array | undefined
}

export class ErrorKeys {
  readonly #gate: VaultGate
  /** A read of the vault that has not begun yet. Callers can share it without getting an outdated result. */
  #nextRead: Promise<Generation> | undefined
  #creating: Promise<unknown> | undefined

  constructor(gate: VaultGate) {
    this.#gate = gate
  }

  /** Returns the key of a generation, or undefined if an erasure has ended that generation. */
  async fetch(generation: number): Promise<ErrorKey | undefined> {
    const current = await this.#current()
    return current.generation > generation ? undefined : keyOf(current)
  }

  /**
   * Returns the current key, and creates it if necessary. Returns undefined if the vault has an erasure after `upTo`.
   */
  async provide(upTo: number): Promise<ErrorKey | undefined> {
    let current = await this.#current()
    if (current.generation <= upTo && current.bytes === undefined) {
      this.#creating ??= this.#create(current.generation).finally(() => {
        this.#creating = undefined
      })
      await this.#creating
      current = await this.#current()
    }
    return current.generation > upTo ? undefined : keyOf(current)
  }

  async #create(generation: number): Promise<void> {
    if (!this.#gate.mayWrite || this.#gate.store.access.isLimited) return
    const vault = await this.#gate.forOwnKeys()
    await vault.put(ERROR_KEYS + generation, fillRandom(new Uint8Array(KEY_BYTES)), 'none')
  }

  #current(): Promise<Generation> {
    this.#nextRead ??= Promise.resolve().then(() => {
      this.#nextRead = undefined
      return this.#read()
    })
    return this.#nextRead
  }

  /**
   * Reads the current generation and its key, both as of one vault position. The key is then older than the next
   * erasure, so that erasure is certain to destroy it.
   */
  async #read(): Promise<Generation> {
    const vault = await this.#gate.forReading()
    const { session } = this.#gate.store
    const window = { asOf: await newestPosition(session), backwards: true }
    const generation = (await new LogQuery(session, ERASURES, window).first())?.position ?? -1
    const ofKey = [{ entity: [{ exact: ERROR_KEYS + generation }] }]
    const event = await new LogQuery(session, ofKey, window).first()
    return { generation, bytes: event && vault.unwrap(event) }
  }
}

function keyOf({ generation, bytes }: Generation): ErrorKey {
  if (bytes !== undefined) return { generation, bytes }
  throw keyError('unknown', 'The vault has no key for error messages that this process can read.')
}
