// Each node's process holds a lock in the journal's database, which ends with its connection. So the others learn of a
// kill within a second, and need not wait for missed reports. A wrong guess is safe, because leases fence every save.

import { Task } from '../core/loop/task.js'
import type { JournalHome } from './interface/journal-home.js'
import type { Members } from './members.js'

const CHECK_MS = 250

export class ProcessLocks {
  readonly #home: JournalHome
  readonly #members: Members
  /** A failure is not reported, because the node's other calls fail in the same way. */
  readonly #task = new Task({ backoff: [1000, 1000] })
  #missing = new Set<string>()

  constructor(home: JournalHome, members: Members) {
    this.#home = home
    this.#members = members
    void this.#task.run(() => this.#check().then(() => CHECK_MS))
  }

  /** Takes this process's lock. Its reports must not claim one before. */
  async announce(): Promise<void> {
    const { traits, run } = this.#members
    traits.hasLock ??= await this.#home.announce(run)
  }

  stop(): void {
    this.#task.stop()
  }

  async #check(): Promise<void> {
    const members = this.#members
    const others = [...members.reports].filter(([id]) => id !== members.id)
    const runs = others.flatMap(([, { run, hasLock, isClosed }]) =>
      hasLock && !isClosed ? run : [],
    )
    const missedBefore = this.#missing
    this.#missing = new Set()
    this.#missing = new Set(runs.length > 0 ? await this.#home.absent(runs) : [])
    // One miss may be a connection that is being replaced.
    members.ended = this.#missing.intersection(missedBefore)
    // A temporary directory is never opened again. A silent process that still has its lock is frozen, and stays listed.
    for (const [id, report] of others) {
      const hasEnded = report.hasLock ? members.ended.has(report.run) : members.mayBeForgotten(id)
      if (report.isTemporary && hasEnded && !this.#task.isStopped) await members.forget(id, report)
    }
  }
}
