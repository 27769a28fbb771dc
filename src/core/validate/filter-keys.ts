// The keys of a filter and of its parts.

export const FILTER_KEYS = [
  'entity',
  'fact',
  'scope',
  'clock',
  'tags',
  'payload',
  'metadata',
  'id',
] as const
export const CLOCK_KEYS = ['from', 'to', 'before'] as const
export const PATTERN_KEYS = ['exact', 'prefix', 'glob'] as const
export const TAG_KEYS = ['any', 'all'] as const
