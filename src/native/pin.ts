// The files of a store at one moment, as the addon hands them to the backup.

export interface NativeLogEnd {
  readonly manifest: Buffer
  readonly events: number
}

/** What a restore needs beside the segments. */
export interface NativePoint {
  readonly log: NativeLogEnd
  readonly state?: NativeLogEnd
  /** The file `state/CURRENT`. */
  readonly current?: Buffer
}

export interface NativeFile {
  readonly name: string
  readonly salt: Buffer
  readonly length: number
  readonly isSealed: boolean
  readonly isCompressed: boolean
}

/** Compressed bytes of a file, up to an offset. */
export interface NativeRange {
  readonly bytes: Buffer
  readonly end: number
  /** Whether the file has no more. */
  readonly isLast: boolean
}

export interface NativePin {
  point(): NativePoint
  tombstones(): number
  /** Returns the files from a name on, in the order of their names. */
  files(from: string): NativeFile[]
  /** Identifies the log up to a number of events and of tombstones; null if it has fewer. */
  lineage(
    events: number,
    tombstones: number,
  ): Promise<{ readonly link?: Buffer; readonly tombstone?: string; readonly lost: number } | null>
  /** Returns the beginning of the last link among a number of the state log's events; null if it has fewer. */
  stateLink(events: number): Promise<Buffer | null>
  /** Returns the last bytes of a file before an offset; null if it ends earlier. */
  fingerprint(name: string, offset: number): Promise<Buffer | null>
  /** Verifies and compresses whole frames, until they have `wanted` bytes or the file ends. */
  read(name: string, offset: number, wanted: number): Promise<NativeRange>
  /** Compresses the index of a sealed segment; null if it has none yet. */
  readIndex(name: string): Promise<NativeRange | null>
  release(): void
}
