// Serialises commands that decide on the same entity or query. If they ran concurrently, all but one would have to
// retry. The period for which such a lock is held is called a turn. The holder can let waiting callers join its turn,
// and the turn ends when all of its callers have left.

import TinyQueue from 'tinyqueue'
import { perStore } from '../../core/context.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { now } from '../../core/loop/platform.js'
import { systemTime, type Timer } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'

/** A caller that asks for a lock. */
export interface LockRequest {
  /** The caller's place in the order of calls. Lower tickets go first. */
  readonly ticket: number
}

interface Waiter {
  readonly request: LockRequest
  /** Grants the lock to the caller. It is undefined once the caller's signal has been aborted. */
  proceed: ((turn: Turn) => void) | undefined
}

/** A priority queue. The package's type declarations include this file, so they must not name the library's class. */
interface Waiters {
  readonly length: number
  push(waiter: Waiter): void
  peek(): Waiter | undefined
  pop(): Waiter | undefined
}

const byTicket = (one: Waiter, other: Waiter): number => one.request.ticket - other.request.ticket

export class Turn {
  /** Whether the holder has let other callers join this turn. */
  isShared = false
  /** Called when the last caller has left. */
  onEnd: (() => void) | undefined
  readonly #turns: Map<string, Turn>
  readonly #key: string
  /** Undefined while the turn is paused. */
  #begunAt: number | undefined = now()
  #callers = 1
  #isOver = false
  #waiting: Waiters | undefined
  /** Ends the turn after `TIMEOUTS.commandTurn`. It runs only while another caller waits. */
  #timer: Timer | undefined

  constructor(turns: Map<string, Turn>, key: string, waiting?: Waiters) {
    this.#turns = turns.set(key, this)
    this.#key = key
    this.#waiting = waiting
    if (this.next !== undefined) this.#startTimeout()
  }

  /** The next waiting caller. It is undefined once this turn has handed over the lock. */
  get next(): LockRequest | undefined {
    const waiting = this.#waiting
    while (waiting?.length && waiting.peek()?.proceed === undefined) waiting.pop()
    return waiting?.peek()?.request
  }

  /** Waits until the caller joins this turn or a later one, or begins a turn of its own. */
  wait(request: LockRequest, signal: AbortSignal | undefined): Promise<Turn> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = { request, proceed: resolve }
      if (signal !== undefined) {
        const cancel = (): void => {
          waiter.proceed = undefined
          reject(signal.reason)
        }
        onAbort(signal, cancel)
        waiter.proceed = (turn) => {
          offAbort(signal, cancel)
          resolve(turn)
        }
      }
      this.#waiting ??= new TinyQueue([], byTicket)
      this.#waiting.push(waiter)
      this.#startTimeout()
    })
  }

  /** Lets the next waiting caller join this turn. */
  takeNext(): void {
    this.isShared = true
    this.#callers++
    this.#waiting?.pop()?.proceed?.(this)
  }

  leave(): void {
    if (--this.#callers > 0) return
    this.onEnd?.()
    this.#handOver()
  }

  /** Stops the turn's clock, while its holder waits for other locks. Their holders' clocks limit that wait. */
  pause(): void {
    this.#begunAt = undefined
    this.#timer?.cancel()
    this.#timer = undefined
  }

  resume(): void {
    this.#begunAt = now()
    if (this.next !== undefined) this.#startTimeout()
  }

  #startTimeout(): void {
    if (this.#begunAt === undefined) return
    // Uses real time. With a frozen fake clock, a caller that waits for its own lock would otherwise hang the test.
    this.#timer ??= systemTime.after(
      Math.max(this.#begunAt + TIMEOUTS.commandTurn - now(), 0),
      () => this.#handOver(),
    )
  }

  #handOver(): void {
    if (this.#isOver) return
    const waiting = this.next && this.#waiting
    this.#isOver = true
    this.#waiting = undefined
    this.#timer?.cancel()
    if (waiting === undefined) this.#turns.delete(this.#key)
    else waiting.pop()?.proceed?.(new Turn(this.#turns, this.#key, waiting))
  }
}

/** A command that other commands have to wait for, although they need other locks (priority.ts). */
export interface PriorityClaim {
  readonly ended: Promise<void>
  covers(key: string): boolean
}

export class DecisionLocks {
  readonly priorities = new Set<PriorityClaim>()
  /** For each key, resolves when the last command that a priority has held back is in the lock's queue. */
  readonly heldBack = new Map<string, Promise<void>>()
  /** The number of tickets issued so far, which is also the next ticket. */
  tickets = 0
  /** Keyed by the entity or query that is decided on. */
  readonly #turns = new Map<string, Turn>()

  isHeld(key: string): boolean {
    return this.#turns.has(key)
  }

  heldKeys(): string[] {
    return [...this.#turns.keys()]
  }

  /**
   * Acquires several locks. The caller joins all their queues at once, behind everyone who is there already, so two
   * callers have the same order in every queue, and cannot wait for each other.
   */
  acquireAll(keys: readonly string[], signal: AbortSignal | undefined): Turn[] | Promise<Turn[]> {
    const request = { ticket: this.tickets++ }
    const turns = keys.map((key) => this.acquire(key, signal, request))
    return turns.every((turn) => turn instanceof Turn) ? turns : allTurns(turns)
  }

  /** Acquires a lock, synchronously if it is free. Fails if the signal is aborted. */
  acquire(
    key: string,
    signal: AbortSignal | undefined,
    request: LockRequest = { ticket: this.tickets++ },
  ): Turn | Promise<Turn> {
    signal?.throwIfAborted()
    return this.#turns.get(key)?.wait(request, signal) ?? new Turn(this.#turns, key)
  }
}

async function allTurns(requested: readonly (Turn | Promise<Turn>)[]): Promise<Turn[]> {
  const turns: Turn[] = []
  const results = await Promise.allSettled(
    requested.map(async (one) => {
      const turn = await one
      turn.pause()
      turns.push(turn)
    }),
  )
  const aborted = results.find((result) => result.status === 'rejected')
  for (const turn of turns) aborted ? turn.leave() : turn.resume()
  if (aborted) throw aborted.reason
  return turns
}

/** Serialises the `execute()` calls of one `Store`. */
export const decisionLocks = perStore(() => new DecisionLocks())
