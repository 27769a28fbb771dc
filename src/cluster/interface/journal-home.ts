// What a journal offers if its database can hold the whole store. It is not part of the public type `Journal`.
// docs/internals/home.md explains how nodes use it.

import type { Journal } from '../../types/cluster.js'

/** The key of a journal's `JournalHome`. It is the same in all of the package's bundles. */
export const JOURNAL_HOME = Symbol.for('tetralog.home')

/** What a list depends on. It is published only if the database has all of it. */
export interface ListNeeds {
  /** The keys of its pieces. */
  readonly pieces: readonly string[]
  /** The newest entry that its files may contain, and that entry's SHA-256 in hex. */
  readonly n: number
  readonly hash: string
}

/**
 * The base is a list, and pieces whose keys are their SHA-256 in hex. Each call that changes something takes the list
 * that the caller has read, and has no effect if that has been replaced since. An empty list means that there is no base.
 */
export interface HomeCalls {
  list(): Promise<Uint8Array>
  pieces(): Promise<string[]>
  piece(key: string): Promise<Uint8Array | undefined>
  add(seen: Uint8Array, key: string, bytes: Uint8Array): Promise<void>
  /** Replaces the list, and deletes the pieces that the new one does not need, in one step. */
  publish(seen: Uint8Array, list: Uint8Array, needs: ListNeeds): Promise<boolean>
  /** Removes the journal's entries with numbers below `below`. */
  prune(seen: Uint8Array, below: number): Promise<void>
  /** Holds a lock for a run until the journal is closed, or its process ends. Returns false if it cannot. */
  announce(run: string): Promise<boolean>
  /** Returns those of the runs whose lock is free. */
  absent(runs: readonly string[]): Promise<string[]>
}

export interface JournalHome extends HomeCalls {
  readonly keepMs: number
}

/** What only the thread that has created the journal can use. */
export interface OwnHome extends JournalHome {
  /** Lists the names of all stores in the database. */
  stores(): Promise<string[]>
  /** Creates the journal of the store's default vault. */
  vault(): Journal
}

export const homeOf = (journal: Journal): OwnHome | undefined => Reflect.get(journal, JOURNAL_HOME)

export type HomeCall = keyof HomeCalls

/** Builds a home that passes every call to `run`. */
export function homeOver(
  keepMs: number,
  run: (call: HomeCall, args: unknown[]) => Promise<unknown>,
): JournalHome {
  const passing =
    (call: HomeCall) =>
    (...args: unknown[]) =>
      run(call, args) as Promise<never>
  return {
    keepMs,
    list: passing('list'),
    pieces: passing('pieces'),
    piece: passing('piece'),
    add: passing('add'),
    publish: passing('publish'),
    prune: passing('prune'),
    announce: passing('announce'),
    absent: passing('absent'),
  }
}

export const callHome = async (
  home: HomeCalls,
  call: HomeCall,
  args: unknown[],
): Promise<unknown> => Reflect.apply(home[call], home, args)
