// The tags that make up the blind index, and the store's other tags. docs/format.md specifies them.

export const ENTRY_PREFIX = '$search:'
export const MARKER_PREFIX = '$searchable:'

/** Marks the events that record an erasure. It sorts after the index's tags, so a search for it decodes no entry. */
export const ERASURE_TAG = '$subject-erased'

export const isIndexTag = (tag: unknown): boolean =>
  typeof tag === 'string' && (tag.startsWith(ENTRY_PREFIX) || tag.startsWith(MARKER_PREFIX))
