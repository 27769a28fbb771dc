// Publishes telemetry on node:diagnostics_channel. Without a subscriber, only `hasSubscribers` is read.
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
} from '../types/index.js'
import { now } from './platform.js'

type Channel<T extends object> = TracingChannel<unknown, T>
/** A trace while its work goes on. */
type Open<T> = { -readonly [K in keyof T]: T[K] }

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

/** Publishes a change of a consumer. */
export function publishChange(change: ConsumerChange): void {
  if (consumerChanges.hasSubscribers) consumerChanges.publish(change)
}

export const subscriptionChanges = plainChannel('tetralog:subscription-change')
export const clusterChanges = plainChannel('tetralog:cluster-change')
const nodeChanges = plainChannel('tetralog:node-change')

export function publishNodeChange(change: NodeChange): void {
  if (nodeChanges.hasSubscribers) nodeChanges.publish(change)
}

/** Does work that somebody listens to. The work may complete its trace. */
export function traced<T extends { readonly durationMs?: number }, R>(
  channel: Channel<T>,
  trace: NoInfer<T>,
  work: (trace: Open<T>) => Promise<R>,
): Promise<R> {
  const end = measure(trace)
  return channel.tracePromise(() => {
    // The trace is complete before listeners get it. The promise has no other callbacks, because V8 follows it to the caller
    // only if exactly one waits for it, and then errors name the caller.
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

/** Does the same, but keeps the result out of the trace, because it may have decrypted payloads. */
export function tracedWithoutResult<T extends { readonly durationMs?: number }, R>(
  channel: Channel<T>,
  trace: NoInfer<T>,
  work: (trace: Open<T>) => R | Promise<R>,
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

function measure(trace: Open<{ readonly durationMs?: number }>): () => void {
  const startedAt = now()
  return () => {
    trace.durationMs = now() - startedAt
  }
}

/** A read that somebody listens to. */
export class TracedRead {
  readonly #trace: Open<ReadTrace>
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
    // The error reaches the reader too.
    channels.read.tracePromise(() => ended, this.#trace).catch(() => {})
  }

  add(items: number): void {
    this.#trace.items += items
  }

  end(error: unknown): void {
    this.#end(error)
  }
}
