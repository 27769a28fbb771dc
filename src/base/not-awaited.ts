/** A reading that nobody has read yet. `JSON.stringify()` would make `{}` of it, without a word. */
export abstract class NotAwaited {
  // Missing in the types, because it exists only for its text. An error would end a logger.
  toJSON(): string {
    return 'a read that was not awaited: use await reading.toArray()'
  }
}
