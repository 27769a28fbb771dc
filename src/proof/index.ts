// The entry 'tetralog/proof': lets an auditor check a store's history without trusting the store.
//
// A store signs a head, which is the root of a Merkle tree over all its events. With only the public key, these
// functions verify such a head, that an event is part of it, or that a later head extends it. They need neither the
// addon nor Node.js.

import { encodingAdvice } from '../files/plain-text.js'
import { fromBase64, hashOf } from './bytes.js'
import { type ProvedEvent, readExtra } from './event.js'
import { checkConsistency, checkInclusion } from './merkle.js'
import { openNote, restored } from './note.js'
import { refuse } from './refusal.js'
import { PROOF_FORMAT, parseCount, parseHead } from './signed-formats.js'

export type { ProvedEvent }

/** The content of a signed head whose signature has been verified. */
export interface VerifiedHead {
  /** The name of the signer, which identifies the store. */
  readonly origin: string
  /** The number of events that the head covers, including deleted ones. They have the positions 0 to `size - 1`. */
  readonly size: number
  /** The root of the Merkle tree over the links (chain hashes) of those events. */
  readonly root: Uint8Array
}

/** The content of an event's proof that has been verified. */
export interface VerifiedEvent {
  /** The signed head that covers the event. You can pass it to {@link verifyHead} or {@link verifyConsistency}. */
  readonly head: string
  /** The event's position in the log. */
  readonly position: number
  /** The event's link (chain hash). */
  readonly link: Uint8Array
  /**
   * The event itself. It is missing if the event was deleted, expired or redacted when the proof was made, or if it
   * follows an event that a repair could not recover.
   */
  readonly event?: ProvedEvent
}

/**
 * Verifies the signature of a head from `store.signHead()`, and returns its content. Like the other functions of this
 * entry, it is synchronous, and needs neither the store nor Node.js.
 *
 * @param head The signed head. Its line endings, a byte-order mark and trailing white space do not matter.
 * @param verifiers The store's public key, from `generateSigner()`, or a list of keys of which one must have signed.
 *   Other signatures, such as those of witnesses, are ignored.
 * @throws {TetralogError} ERR_PROOF if the head is malformed, or if none of the verifiers has signed it.
 *
 * @example
 * ```ts
 * import { generateKey, generateSigner, Store } from 'tetralog'
 * import { verifyHead } from 'tetralog/proof'
 *
 * const { signer, verifier } = generateSigner('example.org/ledger')
 * await using ledger = await Store.open('./ledger', { integrity: { keys: generateKey(), signer } })
 * await ledger.append({ entity: 'account:1', fact: 'credited' })
 *
 * const { origin, size } = verifyHead(await ledger.signHead(), verifier)
 * console.log(origin, size) // example.org/ledger 1
 * ```
 */
export function verifyHead(head: string, verifiers: string | readonly string[]): VerifiedHead {
  const { text, names } = openNote(head, verifiers)
  const { origin, size, root } = parseHead(text) ?? refuse('The note is not a signed head.')
  if (!names.includes(origin))
    refuse(`The head of ${origin} is not signed by any of the verifiers with that name.`)
  return { origin, size, root: hashOf(root) }
}

/**
 * Verifies two signed heads, and that the newer log extends the older one. This detects a history that was truncated,
 * rolled back or rewritten. It returns nothing if the proof is valid.
 *
 * @param older The head that you kept.
 * @param newer A later head, or the same one.
 * @param proof The result of `store.proveConsistency()` for the sizes of these heads.
 * @param verifiers The store's public key, or a list of keys, as for {@link verifyHead}.
 * @throws {TetralogError} ERR_PROOF if a head is invalid, if the heads are from different stores, or if the proof does
 *   not show that the newer log extends the older one.
 */
export function verifyConsistency(
  older: string,
  newer: string,
  proof: readonly string[],
  verifiers: string | readonly string[],
): void {
  const [first, second] = [verifyHead(older, verifiers), verifyHead(newer, verifiers)]
  if (first.origin !== second.origin) {
    refuse(`The heads are from two stores, ${first.origin} and ${second.origin}.`)
  }
  if (!Array.isArray(proof)) refuse('The proof must be an array of hashes in base64.')
  checkConsistency(
    first,
    second,
    Array.from(proof, (hash) => hashOf(restored(hash).trimEnd())),
  )
}

/**
 * Verifies that an event is part of a signed log, and returns that event. A valid proof may be about any event, so
 * check that the result is the one that you asked for.
 *
 * @param proof The result of `store.proveEvent()`, which includes a signed head. Its line endings, a byte-order mark
 *   and trailing white space do not matter.
 * @param verifiers The store's public key, or a list of keys, as for {@link verifyHead}.
 * @throws {TetralogError} ERR_PROOF if the proof is malformed, if its head is invalid, or if the signed log has a
 *   different event at that position.
 */
export function verifyEvent(proof: string, verifiers: string | readonly string[]): VerifiedEvent {
  const text = restored(proof)
  const end = text.indexOf('\n\n')
  const [format, extra = '', index = '', ...path] = end < 0 ? [] : text.slice(0, end).split('\n')
  const position = index.startsWith('index ') ? parseCount(index.slice('index '.length)) : undefined
  if (format !== PROOF_FORMAT || !extra.startsWith('extra ') || position === undefined) {
    refuse(
      `The text is not the proof of an event: pass the whole result of proveEvent()${encodingAdvice(proof)}.`,
    )
  }
  const head = text.slice(end + 2)
  const tree = verifyHead(head, verifiers)
  const proved = readExtra(fromBase64(extra.slice('extra '.length), 'The event in the proof'))
  checkInclusion(tree, position, proved.link, path.map(hashOf))
  return { head, position, ...proved }
}
