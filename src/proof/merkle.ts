// Verifies the Merkle proofs of RFC 6962, section 2.1. A proof lists its hashes from the leaves up, and these functions
// descend from the root, so each step takes the last remaining hash.
import { sha256 } from '@noble/hashes/sha2.js'
import { concatBytes } from '@noble/hashes/utils.js'
import { isSame } from './bytes.js'
import { refuse } from './refusal.js'
import { leftSize } from './signed-formats.js'

export interface Tree {
  readonly size: number
  readonly root: Uint8Array
}

const nodeHash = (left: Uint8Array, right: Uint8Array): Uint8Array =>
  sha256(concatBytes(Uint8Array.of(1), left, right))

const take = (path: Uint8Array[]): Uint8Array =>
  path.pop() ?? refuse('The proof has too few hashes.')

function refuseSurplus(path: readonly Uint8Array[]): void {
  if (path.length > 0) refuse('The proof has too many hashes.')
}

export function checkInclusion(
  tree: Tree,
  index: number,
  leaf: Uint8Array,
  proof: readonly Uint8Array[],
): void {
  if (index >= tree.size)
    refuse(`The head covers ${tree.size} events, which do not include position ${index}.`)
  const path = [...proof]
  const rootOf = (at: number, size: number): Uint8Array => {
    if (size === 1) return sha256(concatBytes(Uint8Array.of(0), leaf))
    const [left, sibling] = [leftSize(size), take(path)]
    return at < left
      ? nodeHash(rootOf(at, left), sibling)
      : nodeHash(sibling, rootOf(at - left, size - left))
  }
  const root = rootOf(index, tree.size)
  refuseSurplus(path)
  if (!isSame(root, tree.root)) refuse(`The signed log has another event at position ${index}.`)
}

export function checkConsistency(older: Tree, newer: Tree, proof: readonly Uint8Array[]): void {
  if (older.size > newer.size) {
    refuse(`The older head covers ${older.size} events, and the newer one only ${newer.size}.`)
  }
  const path = [...proof]
  /** Returns two roots of a subtree: the old one, when it had `oldSize` leaves, and the new one. */
  const rootsOf = (oldSize: number, size: number): [Uint8Array, Uint8Array] => {
    if (oldSize === size) {
      // The proof omits the older root, because the verifier already has it.
      const root = oldSize === older.size ? older.root : take(path)
      return [root, root]
    }
    const [left, sibling] = [leftSize(size), take(path)]
    const [before, after] =
      oldSize <= left ? rootsOf(oldSize, left) : rootsOf(oldSize - left, size - left)
    return oldSize <= left
      ? [before, nodeHash(after, sibling)]
      : [nodeHash(sibling, before), nodeHash(sibling, after)]
  }
  const empty = sha256(new Uint8Array())
  const [before, after] =
    older.size > 0 ? rootsOf(older.size, newer.size) : [empty, newer.size > 0 ? newer.root : empty]
  refuseSurplus(path)
  if (!isSame(before, older.root) || !isSame(after, newer.root)) {
    refuse('The proof does not show that the newer log begins with the older one.')
  }
}
