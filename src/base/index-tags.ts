// The tags that make up the blind index. docs/format.md specifies them.

export const ENTRY_PREFIX = '$search:'
export const MARKER_PREFIX = '$searchable:'

export const isIndexTag = (tag: unknown): boolean =>
  typeof tag === 'string' && (tag.startsWith(ENTRY_PREFIX) || tag.startsWith(MARKER_PREFIX))
