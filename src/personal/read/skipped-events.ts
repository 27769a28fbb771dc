// Counts the events that a reader skips because they cannot be decrypted, and lists a problem while the store has one.

import { Task } from '../../core/loop/task.js'
import { readEvents } from '../../core/read/by-position.js'
import type { Session } from '../../core/read/session.js'

const CHECK_MS = 2000

/** The positions that any reader of a store has skipped, until their events are deleted or redacted. */
const listed = new WeakMap<Session, Set<number>>()

/** The events that one reader has skipped. */
export class SkippedEvents {
  count = 0
  readonly #session: Session

  constructor(session: Session) {
    this.#session = session
  }

  add({ position }: { readonly position: number }): void {
    this.count++
    const known = listed.get(this.#session)
    if (known === undefined) listUntilGone(this.#session, position)
    else known.add(position)
  }
}

function listUntilGone(session: Session, first: number): void {
  const { conditions } = session.health
  const positions = new Set([first])
  // As the condition's key, the task lives as long as the store.
  const task = new Task({ keeps: 'nothing', backoff: [CHECK_MS, CHECK_MS] })
  const raise = (position: number): void => {
    const message = `A projection or consumer has skipped the event at position ${position}, which cannot be decrypted: it was changed, copied from another entity or fact, or made with another vault. Delete it. The next such event is then listed, if there is one.`
    conditions.raise(task, { code: 'EVENT_UNDECRYPTABLE', message })
  }
  listed.set(session, positions)
  raise(first)
  void task.run(async () => {
    if (session.closed) task.stop()
    for (const position of task.isStopped ? [] : positions) {
      const [event] = await readEvents(session, [position], false)
      if (event?.subject !== undefined) {
        raise(position)
        return CHECK_MS
      }
      positions.delete(position)
    }
    listed.delete(session)
    if (!task.isStopped) conditions.end(task)
    task.stop()
    return CHECK_MS
  }, CHECK_MS)
}
