// The key that signs heads, in the text form of Go's sumdb/note. No message quotes it.
import { createPrivateKey, createPublicKey, hash, type KeyObject, sign } from 'node:crypto'
import { invalidArgument } from '../core/errors/errors.js'
import { fillRandom } from '../core/loop/platform.js'
import { refuseExtraArguments } from '../core/validate/arity.js'
import { encodingAdvice } from '../files/plain-text.js'
import { ED25519, KEY_NAME } from '../proof/signed-formats.js'

const KEY_BYTES = 32
/** The DER before the seed of an Ed25519 key in PKCS #8. */
const PKCS8_PREFIX = '302e020100300506032b657004220420'
const SIGNER = /^PRIVATE\+KEY\+([^+]+)\+([\da-f]{8})\+([A-Za-z0-9+/]{44})$/

export interface Signer {
  readonly name: string
  /** In hex. */
  readonly id: string
  readonly key: KeyObject
}

/** `encoded` is the key type followed by the seed. The seed is kept out of Buffer's pool, which unrelated buffers share. */
function signerOf(name: string, encoded: Buffer): Signer & { readonly publicKey: Buffer } {
  const der = Buffer.alloc(PKCS8_PREFIX.length / 2 + KEY_BYTES)
  encoded.copy(der, der.write(PKCS8_PREFIX, 'hex'), 1)
  const key = createPrivateKey({ key: der, format: 'der', type: 'pkcs8' })
  const raw = createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(-KEY_BYTES)
  const publicKey = Buffer.concat([Buffer.of(ED25519), raw])
  const id = hash('sha256', Buffer.concat([Buffer.from(`${name}\n`), publicKey])).slice(0, 8)
  return { name, id, key, publicKey }
}

/**
 * Generates an Ed25519 key pair with which one store signs its heads.
 *
 * @param name The permanent name of the store, such as `'example.com/shop'`. It must not contain spaces or `+`.
 * @returns The secret `signer`, for the option `integrity.signer`, and the public `verifier`, for whoever checks heads
 * and proofs.
 * @throws {TetralogError} ERR_INVALID_ARGUMENT if the name is not valid.
 *
 * @example
 * ```ts
 * import { generateSigner } from 'tetralog'
 *
 * const { verifier } = generateSigner('example.com/shop')
 * console.log(verifier.split('+')[0]) // example.com/shop
 * ```
 */
export function generateSigner(name: string): { signer: string; verifier: string }
export function generateSigner(...args: [string]): { signer: string; verifier: string } {
  refuseExtraArguments('generateSigner', args, 1)
  const [name] = args
  if (typeof name !== 'string' || !KEY_NAME.test(name)) {
    throw invalidArgument('name', "must be text without spaces and '+', like 'example.com/shop'")
  }
  const encoded = fillRandom(Buffer.alloc(1 + KEY_BYTES)).fill(ED25519, 0, 1)
  const { id, publicKey } = signerOf(name, encoded)
  return {
    signer: `PRIVATE+KEY+${name}+${id}+${encoded.toString('base64')}`,
    verifier: `${name}+${id}+${publicKey.toString('base64')}`,
  }
}

export function parseSigner(text: string, argument: string): Signer {
  const [, name = '', id, base64 = ''] = SIGNER.exec(text.trim()) ?? []
  const encoded = KEY_NAME.test(name) ? Buffer.alloc(1 + KEY_BYTES, base64, 'base64') : undefined
  const signer = encoded?.[0] === ED25519 ? signerOf(name, encoded) : undefined
  if (signer !== undefined && signer.id === id) return { name, id, key: signer.key }
  throw invalidArgument(
    argument,
    `is not a signer: pass the line that begins with PRIVATE+KEY+, from generateSigner() or the first line of 'tetralog keygen NAME'${encodingAdvice(text)}`,
  )
}

/** Signs a text, and returns it with its signature line. */
export function signNote(text: string, { name, id, key }: Signer): string {
  const signature = Buffer.concat([Buffer.from(id, 'hex'), sign(null, Buffer.from(text), key)])
  return `${text}\n— ${name} ${signature.toString('base64')}\n`
}
