// The sizes of caches, pages and batches, beyond which the code takes another path. Tests and the simulation shrink
// them, so that a dozen keys take the paths of thousands. Nothing else changes them.

export const SIZES = {
  /** How many of a consumer's waiting keys of each kind stay in memory: parked keys, throttled retries, and others. */
  cachedKeys: 512,
  /** With this many changed keys, a consumer saves immediately, and pauses reading until it has. */
  changedKeys: 2048,
  /** If nothing else has changed, a consumer skips an autosave until its checkpoint has moved by this many positions. */
  unsavedPositions: 1000,
  /** How many events of a waiting key's backlog are read at a time. */
  backlogBatch: 64,
  /** The minimum for how many due timers a consumer's schedule may hold. */
  dueTimers: 256,
  /** The entries in a page of a queue on disk. This is part of the stored format. */
  pageEntries: 2048,
  /** Up to this many entries are cheaper to save in such a queue's snapshot than as a run. */
  inlineEntries: 64,
  /** The maximum number of writes in one commit of the state log. A node rejects a commit with many more values. */
  commitValues: 4096,
  /** How many bytes of a file make one piece of a base. A piece always ends with a whole frame. */
  basePieceBytes: 2 << 20,
  /** A new base is due once an empty node would have to replay this many entries of the journal. */
  baseReplayEntries: 20_000,
}
