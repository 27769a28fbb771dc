// The interface of the stores that Tetralog is compared with.
import type { Events, FactAndOrganisation } from '../workload.js'

export interface Peer {
  readonly name: string
  readonly version: string
  /** The setup of the store, in words. */
  readonly setup: string
  open(path: string, options: PeerOptions): PeerStore
}

export interface PeerOptions {
  /** Whether a call of append returns only when the events would survive a power cut. */
  readonly isDurable: boolean
  /** Whether other processes write the same files. */
  readonly isShared?: boolean
}

/** A store. Each read gives a number made of all values that it touched. */
export interface PeerStore {
  /** Appends all events or none, and checks the expected version of each. */
  append(events: Events): void
  /** Reads every event's position and payload. */
  scan(): number
  /** Reads every field of every event. */
  scanFields(): number
  /** Reads all events of an entity. */
  stream(entity: string): number
  latest(entity: string): number
  /** Reads all events of a fact below an organisation. */
  query(filter: FactAndOrganisation): number
  count(filter: FactAndOrganisation): number
  close(): Promise<void> | void
}

export function wrongVersion(entity: string): Error {
  return new Error(`The expected version of ${entity} does not hold.`)
}

/** Does the work with a store, and closes the store. */
export async function withPeerStore<T>(
  peer: Peer,
  path: string,
  options: PeerOptions,
  work: (store: PeerStore) => Promise<T> | T,
): Promise<T> {
  const store = peer.open(path, options)
  try {
    return await work(store)
  } finally {
    await store.close()
  }
}
