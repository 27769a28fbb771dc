// Keeps a client's appends to one entity in the order of their calls, although each is a separate request.
import { timedOut, withWritten } from './errors.js'
import { sleep } from './waiting.js'

const BEAT_MS = 1000
/** In workerd, a call vanishes with the request that made it. It counts as gone after this many missing beats. */
const MISSING_BEATS = 3

interface Pending {
  /** Resolves when the append has ended, with the error if it or an earlier one has timed out. */
  readonly ended: Promise<unknown>
  isOver: boolean
  beats: number
}

export class AppendOrder {
  readonly #newest = new Map<unknown, Pending>()

  /**
   * Waits for the appends to these entities that are in progress. If one of them has timed out, this
   * rejects too, so that the timeouts of a queue do not add up.
   */
  async after(entities: readonly unknown[]): Promise<void> {
    for (const earlier of new Set(entities.flatMap((entity) => this.#newest.get(entity) ?? []))) {
      for (let missing = 0; !earlier.isOver && missing < MISSING_BEATS;) {
        const { beats } = earlier
        await sleep(BEAT_MS, undefined, earlier.ended)
        missing = earlier.beats === beats ? missing + 1 : 0
      }
      const error = earlier.isOver && (await earlier.ended)
      if (error) throw withWritten(error, false)
    }
  }

  /** Runs an append, which must await `turn` before it sends anything. */
  run<T>(entities: readonly unknown[], append: (turn: Promise<void>) => Promise<T>): Promise<T> {
    const turn = this.after(entities)
    const done = append(turn)
    const beat = setInterval(() => own.beats++, BEAT_MS)
    // An append that is aborted while it waits keeps its place, so that later ones do not overtake earlier ones.
    const ended = Promise.allSettled([turn, done]).then(([waited, sent]) => {
      own.isOver = true
      clearInterval(beat)
      for (const entity of entities)
        if (this.#newest.get(entity) === own) this.#newest.delete(entity)
      if (waited.status === 'rejected') return waited.reason
      return sent.status === 'rejected' && timedOut.has(sent.reason) && sent.reason
    })
    const own: Pending = { ended, isOver: false, beats: 0 }
    for (const entity of entities) this.#newest.set(entity, own)
    // A caller that repeats a failed append must not find it in the queue.
    return done.finally(() => sleep(0, undefined, ended))
  }
}
