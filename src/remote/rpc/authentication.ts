// Authenticates connections between the processes of a protected store. An attacker who can write the store's files can
// also read the secret in `LINK`, or point it to another socket. So both sides must prove that they have a key of the
// ring. docs/internals/rpc.md describes the steps.
import { timingSafeEqual } from 'node:crypto'
import { deriveKey, keyId, writeMac } from '../../core/addon/binding.js'
import { keyError } from '../../core/errors/errors.js'
import { randomBytes } from '../../core/loop/platform.js'
import type { KeyRing } from '../../files/secrets.js'

const CONTEXT = 'tetralog 2026-12-26 connection key'
const CHALLENGE_BYTES = 32
const [MAC_AT, COUNTER_AT] = [4, 20]
/** A record consists of its length (u32), a MAC of the rest, its sequence number (u64), and messages. */
export const RECORD_HEADER_BYTES = 28

/** A nonce, and the ids of the keys that the sender offers or has chosen, all in hex. */
export interface Challenge {
  readonly nonce: string
  readonly keyIds: readonly string[]
}

const idOf = (key: Uint8Array): string => Buffer.from(keyId(key)).toString('hex')

export const newChallenge = (keys: readonly Uint8Array[]): Challenge => ({
  nonce: randomBytes(CHALLENGE_BYTES).toString('hex'),
  keyIds: keys.map(idOf),
})

function commonKey(keys: KeyRing, { keyIds }: Challenge): Uint8Array {
  const key = keys.find((one) => keyIds.includes(idOf(one)))
  if (key !== undefined) return key
  throw keyError(
    'unknown',
    'This process and the one that writes the store have no key in common: pass the same key ring to both.',
  )
}

/** The writer's step of the handshake. Throws ERR_KEY if the two sides have no key in common. */
export function answerChallenge(
  keys: KeyRing,
  offered: Challenge | undefined,
): { readonly challenge: Challenge; readonly records: Records } {
  if (offered === undefined) {
    throw keyError('missing', 'The store is protected: open it with its keys in integrity.keys.')
  }
  const key = commonKey(keys, offered)
  const challenge = newChallenge([key])
  return { challenge, records: new Records(key, offered, challenge, 'writer') }
}

/** The caller's step of the handshake. Throws ERR_KEY if the writer has no keys. */
export function acceptChallenge(
  keys: KeyRing,
  own: Challenge,
  answer: Challenge | undefined,
): Records {
  if (answer === undefined) {
    throw keyError(
      'unprotected',
      'The process that writes the store has no keys, so the store is not protected, or the process is not to be trusted: stop it. Use Store.protect() only if the store never had MACs.',
    )
  }
  return new Records(commonKey(keys, answer), own, answer, 'caller')
}

/**
 * Wraps messages in authenticated records. Each direction has its own key and counter, so a relay cannot change,
 * reorder or replay them.
 */
export class Records {
  readonly #sending: Uint8Array
  readonly #receiving: Uint8Array
  readonly #expected = Buffer.alloc(COUNTER_AT - MAC_AT)
  #sent = 0n
  #received = 0n

  constructor(key: Uint8Array, caller: Challenge, writer: Challenge, side: 'caller' | 'writer') {
    const nonces = [caller, writer].map(({ nonce }) => Buffer.alloc(CHALLENGE_BYTES, nonce, 'hex'))
    const keyOf = (isOfWriter: boolean): Uint8Array =>
      deriveKey(CONTEXT, key, Buffer.concat([...nonces, Buffer.of(Number(isOfWriter))]))
    this.#sending = keyOf(side === 'writer')
    this.#receiving = keyOf(side !== 'writer')
  }

  encode(messages: readonly Buffer[]): Buffer {
    const record = Buffer.concat([Buffer.allocUnsafe(RECORD_HEADER_BYTES), ...messages])
    record.writeUInt32LE(record.length)
    record.writeBigUInt64LE(this.#sent++, COUNTER_AT)
    writeMac(this.#sending, record.subarray(COUNTER_AT), record.subarray(MAC_AT, COUNTER_AT))
    return record
  }

  /** Verifies a record and returns its messages. Throws if it is forged or out of order. */
  decode(record: Buffer): Buffer {
    writeMac(this.#receiving, record.subarray(COUNTER_AT), this.#expected)
    const isNext =
      timingSafeEqual(this.#expected, record.subarray(MAC_AT, COUNTER_AT)) &&
      record.readBigUInt64LE(COUNTER_AT) === this.#received++
    if (!isNext) throw new RangeError('a record is forged or out of order')
    return record.subarray(RECORD_HEADER_BYTES)
  }
}
