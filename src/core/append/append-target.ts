// The interface between the append queue and the writer, wherever that runs.
import type { NativeStore } from '../addon/binding.js'

/** Where packed appends go: to the addon, or over RPC. */
export interface AppendTarget
  extends Pick<
    NativeStore,
    'submit' | 'stage' | 'submitStaged' | 'unstage' | 'appendSync' | 'ref' | 'unref'
  > {
  /** Adds the retry headers that a submission needs for RPC. */
  addRetryHeaders?(submission: Uint8Array): Uint8Array
  /**
   * Cancels an append unless it was already sent, and returns whether it was cancelled. If `awaitsSent` is set, an
   * append that was already sent still receives its outcome.
   */
  withdraw?(sequence: number, awaitsSent: boolean): boolean
}
