// The core appends, reads, queries and subscribes, and keeps small values in the state log. It imports no other part of
// the package: they attach to it as part.ts describes. To learn how an event is stored and read, follow
// append/append-queue.ts and read/reading.ts.
//
// What must stay true: a caller's input is read once and copied, the writing calls of one store take effect in the order
// in which they were made, and the program's thread never waits for the disk.
//
// This file builds the context of a store around an engine.

import { resolve } from 'node:path'
import type { NativeStore, OnOutcomes } from './addon/binding.js'
import { AppendQueue } from './append/append-queue.js'
import type { PayloadChecks } from './append/payload-checks.js'
import { Repeats } from './append/repeats.js'
import { CallOrder } from './calls/order.js'
import type { Writer } from './calls/writer.js'
import type { StoreContext, WriterContext } from './context.js'
import { fromNative } from './errors/errors.js'
import { reportRecordedAhead } from './health/recorded-time.js'
import { StoreInfo } from './info.js'
import type { Time } from './loop/time.js'
import type { CallHandler, Part } from './part.js'
import type { Conversion } from './read/conversion.js'
import { Session } from './read/session.js'
import { ShutdownSteps } from './shutdown-steps.js'
import { StateLog } from './state/state-log.js'
import { changesIntoEngine } from './state/unchanged.js'

/** Connects the members of a context to each other, adds the remaining ones, and attaches the parts. */
export function assemble<Members extends Omit<StoreContext, 'order' | 'shutdown' | 'ofParts'>>(
  members: Members,
  parts: readonly Part[],
): Members & StoreContext {
  const { session, queue } = members
  queue.onRecordedAhead = (seconds) =>
    reportRecordedAhead(session.health.conditions, seconds, session.path)
  queue.reviewWith(new Repeats(session, queue.schemas))
  queue.session = session
  const shutdown = new ShutdownSteps()
  const order = new CallOrder(session, queue, shutdown)
  const context = { ...members, order, shutdown, ofParts: new Map() }
  for (const part of parts) part.attach?.(context)
  return context
}

export interface OwnSettings {
  /** Undefined for a store in memory. */
  readonly path: string | undefined
  readonly time: Time
  readonly readOnly: boolean
  readonly maxPayloadBytes: number
  readonly upcast: Conversion | undefined
  readonly schemas: PayloadChecks | undefined
  readonly parts: readonly Part[]
  /** The handlers of the parts, by the names of their calls. */
  readonly handlers: ReadonlyMap<string, CallHandler>
}

/** Opens an engine in this thread, and returns the context of a store that is its own writer. */
export async function openAsWriter(
  settings: OwnSettings,
  openEngine: (onOutcomes: OnOutcomes) => Promise<NativeStore>,
): Promise<WriterContext> {
  const { path, time, parts } = settings
  const queue = new AppendQueue(settings.maxPayloadBytes, path, settings.schemas)
  const addon = await openEngine(queue.onOutcomes)
  const session = new Session(addon, settings.upcast, path)
  queue.attach(addon, session.wakeUps)
  const info = new StoreInfo(session)
  const setValues = changesIntoEngine(addon, () => state.skipsUnchanged)
  const state: StateLog = new StateLog(session, setValues, info.isNode)
  const maySaveState = !settings.readOnly
  const access = { mode: 'embedded', permission: 'admin', isLimited: false, maySaveState } as const
  const writer = ownWriter(() => context, settings)
  const directory = path && resolve(path)
  const context: WriterContext = assemble(
    { access, session, queue, writer, state, info, path, time, addon, directory },
    parts,
  )
  for (const part of parts) part.attachWriter?.(context)
  return context
}

/** Returns a `Writer` that runs calls in this thread. Read-only stores use it too. */
function ownWriter(getContext: () => WriterContext, { parts, handlers }: OwnSettings): Writer {
  return {
    async call({ name, decides }, args, call) {
      const { run } = handlers.get(name) as CallHandler
      const context = getContext()
      try {
        if (decides && context.session.catchUp !== undefined) await context.session.catchUp()
        return (await run(context, args as never, (call ?? {}) as never)) as never
      } catch (error) {
        throw fromNative(error)
      }
    },
    beginClosing() {
      for (const part of parts) part.beginClosing?.(getContext())
    },
    async close() {
      for (const part of parts) if (part.close !== undefined) await part.close(getContext())
    },
  }
}
