// Verifies signed notes: https://c2sp.org/signed-note
import { hashes, verify } from '@noble/ed25519'
import { sha256, sha512 } from '@noble/hashes/sha2.js'
import { bytesToHex, concatBytes } from '@noble/hashes/utils.js'
import { encodingAdvice, plainLine, plainText } from '../files/plain-text.js'
import { fromBase64, utf8 } from './bytes.js'
import { refuse } from './refusal.js'
import { ED25519, KEY_NAME } from './signed-formats.js'

hashes.sha512 = sha512

const ID_BYTES = 4
const KEY_BYTES = 32
const SIGNATURE_BYTES = 64
const MAX_SIGNATURES = 100

interface Verifier {
  readonly name: string
  /** The key id, in hexadecimal. */
  readonly id: string
  readonly key: Uint8Array
}

/** Parses a public key. Its errors do not quote the text, which may be a private key that was passed by mistake. */
function verifierOf(text: unknown): Verifier {
  const parts =
    typeof text === 'string' ? /^([^+]+)\+([\da-f]{8})\+(\S+)$/.exec(plainLine(text)) : null
  const [, name = '', id = '', encoded = ''] = parts ?? []
  if (!KEY_NAME.test(name)) {
    refuse(
      `A verifier must be the public key NAME+ID+KEY that generateSigner() returns, not the name of a file${encodingAdvice(text)}.`,
    )
  }
  const key = fromBase64(encoded, "A verifier's key")
  if (key.length !== 1 + KEY_BYTES || key[0] !== ED25519)
    refuse('A verifier is not an Ed25519 key.')
  const expected = sha256(concatBytes(utf8(`${name}\n`), key)).subarray(0, ID_BYTES)
  if (bytesToHex(expected) !== id) refuse("A verifier's id does not match its name and key.")
  return { name, id, key: key.subarray(1) }
}

/** Undoes the changes that saving a head or a proof as text may have made, such as different line endings. */
export const restored = (text: unknown): string =>
  typeof text === 'string' ? plainText(text).trimStart() : ''

/** Returns the text of a note, and the names of the verifiers that signed it. Other signatures are ignored. */
export function openNote(
  given: string,
  verifiers: string | readonly string[],
): { readonly text: string; readonly names: readonly string[] } {
  const known = (Array.isArray(verifiers) ? verifiers : [verifiers]).map(verifierOf)
  const note = restored(given)
  const end = note.lastIndexOf('\n\n')
  if (end < 0 || /(?!\n)[\p{Cc}\p{Cs}]/u.test(note)) {
    refuse(
      `The head is not a signed note: pass the whole result of signHead(), as a string${encodingAdvice(given)}.`,
    )
  }
  const text = note.slice(0, end + 1)
  const lines = note.slice(end + 2, -1).split('\n')
  if (lines.length > MAX_SIGNATURES) refuse(`The head has over ${MAX_SIGNATURES} signatures.`)
  const names = lines.flatMap((line) => {
    if (!line.startsWith('— '))
      refuse(
        'A signature does not begin with an em dash (U+2014). A change of encoding can garble it, so keep heads and proofs in UTF-8.',
      )
    const [, name = '', encoded = ''] = /^— (\S+) (\S+)$/.exec(line) ?? []
    const bytes = fromBase64(encoded, 'A signature')
    if (!KEY_NAME.test(name) || bytes.length <= ID_BYTES) refuse('A signature is malformed.')
    const [id, signature] = [bytesToHex(bytes.subarray(0, ID_BYTES)), bytes.subarray(ID_BYTES)]
    const verifier = known.find((one) => one.name === name && one.id === id)
    if (verifier === undefined) return []
    const isValid =
      signature.length === SIGNATURE_BYTES &&
      verify(signature, utf8(text), verifier.key, { zip215: false })
    return isValid ? [name] : refuse(`The signature of ${name} does not match the head.`)
  })
  return { text, names }
}
