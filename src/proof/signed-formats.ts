// The formats that the signer and the verifiers of heads share, as specified under "Signed heads" in docs/format.md.
// This file imports nothing, because 'tetralog/proof' runs in browsers.

/** The first line of an event's proof. */
export const PROOF_FORMAT = 'c2sp.org/tlog-proof@v1'
/** The first byte of an encoded key. */
export const ED25519 = 1
export const KEY_NAME = /^[^\s\p{Cc}\p{Cs}+]+$/u

/** The signed text of a head. */
export interface HeadText {
  readonly origin: string
  readonly size: number
  /** In base64. */
  readonly root: string
}

export const formatHead = ({ origin, size, root }: HeadText): string =>
  `${origin}\n${size}\n${root}\n`

/** Parses the lines of a head that precede its signatures. Returns undefined if they are malformed. */
export function parseHead(text: string): HeadText | undefined {
  const [, origin, digits, root] = /^([^\n]+)\n([^\n]+)\n([A-Za-z0-9+/]{43}=)\n$/.exec(text) ?? []
  const size = parseCount(digits ?? '')
  return origin && root && size !== undefined ? { origin, size, root } : undefined
}

/** Parses a size or a position. Leading zeros are not allowed. */
export function parseCount(digits: string): number | undefined {
  const count = Number(digits)
  return /^(?:0|[1-9]\d*)$/.test(digits) && Number.isSafeInteger(count) ? count : undefined
}

/** Returns the size of the left subtree of an RFC 6962 tree with at least two leaves. */
export function leftSize(size: number): number {
  let left = 1
  while (left * 2 < size) left *= 2
  return left
}
