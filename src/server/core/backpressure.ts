// Sends long responses at the pace of their readers. When a reader stalls, the read from the store is abandoned, which frees
// its memory. Once the reader continues, a new read resumes after the last item that was sent.
import { clearTimeout, setTimeout } from '../../core/loop/platform.js'

/** Waits for a write, and resolves with false if the reader stalls instead. */
export type IsTaken = (written: Promise<void>) => Promise<boolean>

export interface Sender {
  /** The time after which a write that has not finished counts as stalled. */
  readonly stalledMs: number
  /** Reads and sends, resuming where the last call stopped. It must return when `isTaken` resolves with false. */
  send(isTaken: IsTaken): Promise<void>
  /** Whether nothing more is to be sent. */
  isOver(): boolean
}

export async function sendWithBackpressure(sender: Sender): Promise<void> {
  let stalled: Promise<void> | undefined
  const isTaken: IsTaken = (written) =>
    new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        stalled = written
        resolve(false)
      }, sender.stalledMs)
      written.then(() => {
        clearTimeout(timer)
        resolve(true)
      }, reject)
    })
  do {
    stalled = undefined
    await sender.send(isTaken)
    if (stalled === undefined) return
    await stalled
  } while (!sender.isOver())
}
