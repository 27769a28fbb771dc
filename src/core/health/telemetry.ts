// Publishes telemetry on node:diagnostics_channel. Without a subscriber, the only cost is a check of `hasSubscribers`.
import {
  channel as plainChannel,
  type TracingChannel,
  tracingChannel,
} from 'node:diagnostics_channel'
import type {
  AppendTrace,
  BackupTrace,
  ClosingTrace,
  CompactionTrace,
  ConsumerChange,
  ConsumerTrace,
  DeletionTrace,
  JournalTrace,
  NodeChange,
  OpeningTrace,
  ReadTrace,
  RetentionTrace,
  SnapshotTrace,
  SubscriptionTrace,
} from '../../types/index.js'
import { now } from '../loop/platform.js'

type Channel<T extends object> = TracingChannel<T, unknown>
type MutableTrace<T> = { -readonly [K in keyof T]: T[K] }

const channel = <T extends object>(name: string): Channel<T> => tracingChannel(`tetralog:${name}`)

export const channels = {
  append: channel<AppendTrace>('append'),
  read: channel<ReadTrace>('read'),
  subscription: channel<SubscriptionTrace>('subscription'),
  consumer: channel<ConsumerTrace>('consumer'),
  snapshot: channel<SnapshotTrace>('snapshot'),
  compaction: channel<CompactionTrace>('compaction'),
  opening: channel<OpeningTrace>('opening'),
  closing: channel<ClosingTrace>('closing'),
  deletion: channel<DeletionTrace>('deletion'),
  retention: channel<RetentionTrace>('retention'),
  backup: channel<BackupTrace>('backup'),
  journal: channel<JournalTrace>('journal'),
}

const consumerChanges = plainChannel('tetralog:consumer-change')

export function publishChange(change: ConsumerChange): void {
  if (consumerChanges.hasSubscribers) consumerChanges.publish(change)
}

export const subscriptionChanges = plainChannel('tetralog:subscription-change')
export const clusterChanges = plainChannel('tetralog:cluster-change')
const nodeChanges = plainChannel('tetralog:node-change')

export function publishNodeChange(change: NodeChange): void {
  if (nodeChanges.hasSubscribers) nodeChanges.publish(change)
}

/** Runs work under a tracing channel, and measures its duration. The work may fill in further fields of the trace. */
export function traced<T extends { readonly durationMs?: number }, R>(
  channel: Channel<T>,
  trace: NoInfer<T>,
  work: (trace: MutableTrace<T>) => Promise<R>,
): Promise<R> {
  const end = measure(trace)
  return channel.tracePromise(() => {
    // The duration is set before listeners receive the trace. Do not attach another callback to this promise: V8 finds
    // the caller for an error's stack only through promises with exactly one reaction.
    return work(trace).then(
      (result) => {
        end()
        return result
      },
      (error: unknown) => {
        end()
        throw error
      },
    )
  }, trace)
}

/** Like `traced()`, but keeps the result out of the trace, because it may contain decrypted payloads. */
export function tracedWithoutResult<T extends { readonly durationMs?: number }, R>(
  channel: Channel<T>,
  trace: NoInfer<T>,
  work: (trace: MutableTrace<T>) => R | Promise<R>,
): Promise<R> {
  let result: R
  return traced(channel, trace, async (trace) => {
    result = await work(trace)
  }).then(() => result)
}

/** Traces work that blocks the thread. */
export function tracedSync<T extends { readonly durationMs?: number }, R>(
  channel: Channel<T>,
  trace: NoInfer<T>,
  work: () => R,
): R {
  const end = measure(trace)
  return channel.traceSync(() => {
    try {
      return work()
    } finally {
      end()
    }
  }, trace)
}

function measure(trace: MutableTrace<{ readonly durationMs?: number }>): () => void {
  const startedAt = now()
  return () => {
    trace.durationMs = now() - startedAt
  }
}

/** The trace of one read, which stays open across its batches. */
export class TracedRead {
  readonly #trace: MutableTrace<ReadTrace>
  #end!: (error: unknown) => void

  constructor(path: string | undefined) {
    this.#trace = { path, items: 0 }
    const end = measure(this.#trace)
    const ended = new Promise<void>((resolve, reject) => {
      this.#end = (error) => {
        end()
        if (error === undefined) resolve()
        else reject(error)
      }
    })
    // The reader receives the error itself, so it can be ignored here.
    channels.read.tracePromise(() => ended, this.#trace).catch(() => {})
  }

  add(items: number): void {
    this.#trace.items += items
  }

  end(error: unknown): void {
    this.#end(error)
  }
}
