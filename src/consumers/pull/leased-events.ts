// Reads leased events in parts, for a server that passes them on. A call may lease thousands of events of any size, so the
// server must never hold them all.

import { bucketDurability } from '../../bucket/store/durability.js'
import type { StoreContext } from '../../core/context.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { Cursor } from '../../core/read/cursor.js'
import { contentBytes } from '../../core/read/event.js'
import { eventRequest } from '../../core/read/event-request.js'
import { readHead } from '../../core/read/single-events.js'
import { positionsSpec } from '../../core/read/spec.js'
import type { Lease } from '../../types/index.js'
import { type Grant, type ReceiveReply, releasesOf, SETTLE } from './calls.js'
import { noteReceived, withLeases } from './client.js'
import { leaseText } from './options.js'

/** The approximate size of an event without its payload and metadata. */
const EVENT_BYTES = 256

export class LeasedEvents {
  /** The leases that have not been passed on, by position, in the order of delivery. */
  readonly left: Map<number, Grant>
  readonly #context: StoreContext
  readonly #name: string
  readonly #awaitsKeys: boolean

  constructor(context: StoreContext, name: string, { grants, durability }: ReceiveReply) {
    this.left = new Map(grants.map((grant) => [grant[0], grant]))
    this.#context = context
    this.#name = name
    this.#awaitsKeys =
      context.access.mode !== 'embedded' && bucketDurability(context).appliesToDelivery(durability)
  }

  /** Reads the events that are left, except those that have since been deleted. */
  async *read(signal: AbortSignal): AsyncGenerator<Lease[]> {
    const { session } = this.#context
    for (const positions of ascendingRuns(this.left.keys())) {
      const cursor = new Cursor(eventRequest(session, { signal }, () => positionsSpec(positions)))
      try {
        for (let events = await cursor.pull(); events; events = await cursor.pull()) {
          if (this.#awaitsKeys && events.some(({ subject }) => subject !== undefined))
            await unlessAborted(bucketDurability(this.#context).confirmKeys(), signal)
          yield events.map((event) => {
            const [position, attempt, id] = this.left.get(event.position) as Grant
            return { event, attempt, lease: leaseText(this.#name, position, id) }
          })
        }
      } finally {
        cursor.cancel()
      }
    }
  }

  /** Reads events until they exceed `maxBytes`. */
  async first(maxBytes: number, signal: AbortSignal): Promise<{ leases: Lease[]; fits: boolean }> {
    const leases: Lease[] = []
    let bytes = 0
    for await (const part of this.read(signal)) {
      for (const lease of part) {
        leases.push(lease)
        bytes += EVENT_BYTES + contentBytes(lease.event)
        if (bytes > maxBytes) return { leases, fits: false }
      }
    }
    return { leases, fits: true }
  }

  /** Marks a lease as passed on. */
  take({ event }: Lease): void {
    this.left.delete(event.position)
  }
}

/** The engine reads positions only in ascending order. */
function ascendingRuns(positions: Iterable<number>): number[][] {
  const runs: number[][] = []
  for (const position of positions) {
    const run = runs.at(-1)
    if (run !== undefined && position > (run.at(-1) as number)) run.push(position)
    else runs.push([position])
  }
  return runs
}

/**
 * Leases events for `deliver`, and releases those that it does not take. It leases again if `deliver` returns false, which
 * means that all of the events were deleted.
 */
export async function passOnEvents(
  context: StoreContext,
  consumer: string,
  options: { readonly signal: AbortSignal },
  deliver: (events: LeasedEvents) => Promise<boolean>,
): Promise<void> {
  const { access, session, writer } = context
  await withLeases(context, consumer, options, async (request, received) => {
    const { name } = request
    const events = new LeasedEvents(context, name, received)
    try {
      // In a shared directory, this thread's view of the log may be behind the writer's.
      if (access.mode !== 'embedded') await readHead(session)
      noteReceived(context, request, received.grants, false)
      return (await deliver(events)) ? [events] : []
    } finally {
      const entries = releasesOf([...events.left.values()])
      // If the release fails, the leases expire instead.
      if (entries.length > 0) await writer.call(SETTLE, { name, entries }).catch(() => {})
    }
  })
}
