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
  /** A cold segment counts as compressed too. */
  readonly isCompressed: boolean
  readonly isCold: boolean
}

/** An error with the code ERR_BUCKET. */
export interface NativeProblem {
  readonly reason: string
  readonly message: string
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
  /** Compresses a file that belongs to a sealed segment: its index, its cold file or a value file. Returns null if there is none. */
  readCompanion(name: string): Promise<NativeRange | null>
  /** Returns the files of declared indexes. */
  valueFiles(): [segment: string, name: string][]
  /** Returns the key of a cold segment's object; null for any other file. */
  coldKey(name: string): Promise<string | null>
  /** Returns the segments that have to become cold to leave `localBytes` of the others, oldest first. */
  dueForOffloading(localBytes: number): Promise<string[]>
  /** Verifies a segment's object, as it was downloaded, and makes the segment's cold file. */
  coldFile(name: string, key: string, object: Uint8Array): Promise<NativeRange>
  /** Replaces a segment by the bytes that `coldFile()` has returned. */
  offload(name: string, coldFile: Uint8Array): Promise<void>
  release(): void
}
