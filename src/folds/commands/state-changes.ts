// Notices that a `decide` has changed a state of which it got no copy. 'tetralog/client' uses this file too, so it must not
// import from Node.js.
import { contentsOf, isData, isObject, isSameContents } from '../../core/codec/contents.js'

/** Functions and instances of classes may keep data where no comparison finds it. */
const isOpaque = (value: unknown): boolean =>
  typeof value === 'function' || (isObject(value) && !isData(value))

/** Returns a function that tells whether a state may have changed since this call. */
export function changeDetector(state: unknown): () => boolean {
  if (isOpaque(state)) return () => true
  if (!isObject(state)) return () => false
  const before = contentsOf(state, Number.POSITIVE_INFINITY)
  if (before.some(isOpaque)) return () => true
  return () => !isSameContents(before, contentsOf(state, Number.POSITIVE_INFINITY))
}
