/** The base class of lazy readings. Without it, `JSON.stringify()` would silently turn an unread one into `{}`. */
export abstract class NotAwaited {
  // Omitted from the public types. It returns advice instead of throwing, because an error could crash a logger.
  toJSON(): string {
    return 'a read that was not awaited: use await reading.toArray()'
  }
}
