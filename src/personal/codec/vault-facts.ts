// The facts and the tag of a vault's events.

/** Holds a subject's wrapped data key. */
export const KEY = 'key'
/** Marks a subject as erased. */
export const ERASED = 'erased'
/** The tag of an erasure, by which a vault is recognised even if it has no key left. */
export const VAULT_TAG = '$vault'
