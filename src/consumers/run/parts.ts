// The interfaces through which the parts of a run use each other. `consumer.ts` connects them.
import type { RecordedEvent, WorkerInfo } from '../../types/index.js'
import type { RunningHandlers } from '../handler/running-handlers.js'
import type { Positioned } from '../state/key.js'
import type { RunState } from '../state/records.js'
import type { ConsumerState } from '../state/state.js'
import type { Alarms } from './alarms.js'
import type { Retries } from './retries.js'
import type { Timers } from './timers.js'

export interface RunParts {
  readonly state: ConsumerState
  readonly alarms: Alarms
  readonly retries: Retries
  readonly timers: Timers | undefined
  readonly delivery: DeliveryStrategy
  onChange(): void
  onFailure(error: unknown): void
  saved(): Promise<unknown>
  end(): Promise<void>
}

/** How events are delivered: to a handler (`handler/handler-runner.ts`), or as leases (`pull/lease-dispatcher.ts`). */
export interface DeliveryStrategy {
  readonly handlers?: RunningHandlers
  readonly workers?: readonly WorkerInfo[]
  /** Why it delivers nothing, if that needs attention. */
  readonly problem?: string | undefined
  /** A save that `upTo()` has to wait for. */
  readonly saving?: Promise<void> | undefined
  /** Returns the part of an event that the schedule keeps in memory. */
  keep(event: RecordedEvent): Positioned
  /** Reads the events of due timers, in the form that `keep()` returns. A hidden event is undefined. */
  read(positions: readonly number[]): Promise<(Positioned | undefined)[]>
  /** Returns the fields that this strategy adds to the consumer's record. */
  runState(isClosed: boolean): RunState
  /** Delivers the events that are due. */
  run(): void
  /**
   * Stops delivering, and waits up to `limitMs` for running handlers. Those that take longer are aborted with `reason`.
   */
  stop(limitMs: number, reason: unknown): Promise<void>
  /** Resolves when the events that were handed out before a pause have started or come back. */
  untilQuiet?(): Promise<void>
  /** Called for a timer that was parked without an attempt, because it has no valid due time. */
  onParked?(event: RecordedEvent, error: Error): void
  /** Called if the run's last save is rejected because the name has a new owner. */
  handOver?(): Promise<void>
}
