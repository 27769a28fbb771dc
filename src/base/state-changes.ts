// Notices that a `decide` has changed a state of which it got no copy. 'tetralog/client' uses this file too, so it must not
// import from Node.js.
import { contentsOf, isObject, isSameContents } from './contents.js'

/** The method by which the test kit sets `watchDecide` in the context of a `Store`. */
export const WATCH_DECIDE = Symbol.for('tetralog.watchDecide')

/** Must call `decide`, and return or throw what that does. */
export type DecideWatcher = (
  fold: { readonly name?: string | undefined; readonly apply: unknown },
  state: unknown,
  decide: () => unknown,
) => unknown

/** Returns a function that tells whether a state has changed since this call. It cannot see private fields. */
export function changeDetector(state: unknown): () => boolean {
  if (!isObject(state)) return () => false
  const list = () => contentsOf(state, Number.POSITIVE_INFINITY, () => true)
  const before = list()
  return () => !isSameContents(before, list())
}
