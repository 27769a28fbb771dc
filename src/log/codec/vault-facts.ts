// The facts of a vault's events.

/** Holds a subject's wrapped data key. */
export const KEY = 'key'
/** Marks a subject as erased. */
export const ERASED = 'erased'
