// The calls with which a client reads a server's store. All of them need the permission `read`.

import type { Engine, EngineCall } from '../../core/addon/engine.js'
import type { Call, CallDeclaration } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import { closed, invalidArgument } from '../../core/errors/errors.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { rpcReadBudget } from '../../core/loop/turn-budget.js'
import { readVersion } from '../../core/read/single-events.js'
import type { Waiter } from '../../core/read/wake-ups.js'
import { proveEvent, signHead } from '../../integrity/proving.js'
import { STEP_LEAVES } from '../../integrity/since.js'
import { answerGroup, type Group } from './grouped-reads.js'
import type { OpenReads, SentBatch } from './open-reads.js'

export interface ReadingRow extends Pick<CallDeclaration, 'lasts'> {
  run(reads: OpenReads, given: never, call: Call, context: StoreContext): unknown
}

/** The response to `next` if the server no longer has the read open. */
export const NOT_OPEN = 'not open'

/** Declares a call that runs the engine's method of the same name. */
function engineCall<N extends EngineCall | 'hasExpiredBy' | 'linkStart'>(name: N) {
  return {
    run: ({ session, whenRoom }: OpenReads, given: Parameters<Engine[N]>) =>
      whenRoom<ReturnType<Engine[N]>>(() =>
        (session.native[name] as (...given: unknown[]) => ReturnType<Engine[N]>)(...given),
      ),
  }
}

/** Declares a call that runs a read to its end. Stopping the call cancels the read. */
function wholeRead(step: 'count' | 'explain') {
  return {
    run: ({ session, turns, whenRoom }: OpenReads, spec: Uint8Array, { signal }: Call) =>
      whenRoom(async () => {
        signal?.throwIfAborted()
        const read = session.addon.read(spec)
        const stop = (): void => read.cancel()
        onAbort(signal, stop)
        try {
          return await turns.run<number | string>((isCold) => read[step](isCold))
        } finally {
          offAbort(signal, stop)
          stop()
        }
      }),
  }
}

/** A waiting follower, as the client sends it. */
export interface RemoteWaiter extends Pick<Waiter, 'position' | 'isUrgent' | 'notifyAt'> {
  readonly spec: Uint8Array
}

/** Waits until a follower has new events, or the log has reached its `notifyAt`. Returns its next batch. */
async function follow(
  reads: OpenReads,
  { spec, position, notifyAt, isUrgent }: RemoteWaiter,
  { signal }: Call,
): Promise<SentBatch> {
  const { session } = reads
  const { wakeUps } = session
  // Registering a follower matches it against the events that it has not read yet.
  if (rpcReadBudget.isSpent()) await rpcReadBudget.nextTurn(reads.turns)
  if (signal?.aborted) throw closed()
  await new Promise<void>((resolve, reject) => {
    let reached = position
    const end = (): void => {
      offAbort(signal, waiting.fail)
      session.done(waiting)
      wakeUps.stop(waiting)
      waiting.isUrgent = false
      wakeUps.updatePosition(waiting)
    }
    const waiting = {
      id: wakeUps.newId(),
      notifyAt,
      isUrgent,
      get position() {
        return Math.max(reached, wakeUps.upTo)
      },
      wake() {
        end()
        resolve()
      },
      fail(): void {
        end()
        reject(closed())
      },
    }
    // Do not wait at a position beyond the log. The read below rejects it.
    reached = position > session.native.newest() ? Number.NaN : wakeUps.wait(waiting, spec)
    if (Number.isNaN(reached)) return resolve()
    session.wait(waiting)
    onAbort(signal, waiting.fail)
    wakeUps.updatePosition(waiting)
  })
  return reads.whenRoom(() => (signal?.aborted ? null : reads.first(spec)))
}

export const READING_CALLS = {
  head: {
    // The session of a limited token is remote, and must compute its head asynchronously.
    run: ({ session: { native, isRemote }, whenRoom }) =>
      whenRoom(() => (!isRemote && native.catchUpNow() ? native.newest() : native.head())),
  },
  newest: { run: ({ session }) => session.native.newest() },
  versionAsync: {
    run: ({ session, whenRoom }, [entity]: [string]) =>
      whenRoom(() => readVersion(session, entity)),
  },
  lastVersion: engineCall('lastVersion'),
  appended: engineCall('appended'),
  entitiesFor: engineCall('entitiesFor'),
  identify: engineCall('identify'),
  missed: engineCall('missed'),
  isChangedSince: engineCall('isChangedSince'),
  newestExpired: engineCall('newestExpired'),
  mayHaveExpired: engineCall('mayHaveExpired'),
  newestLost: engineCall('newestLost'),
  hasExpiredBy: engineCall('hasExpiredBy'),
  linkStart: engineCall('linkStart'),
  stats: engineCall('stats'),
  stateGet: engineCall('stateGet'),
  stateGetMany: engineCall('stateGetMany'),
  stateList: engineCall('stateList'),
  count: wholeRead('count'),
  explain: wholeRead('explain'),
  read: {
    run: (reads, [id, spec]: [number, Uint8Array]) => reads.whenRoom(() => reads.first(spec, id)),
  },
  readGroup: {
    run: (reads, group: Group) => reads.whenRoom(() => answerGroup(reads, group)),
  },
  next: {
    run: (reads, id: number) =>
      reads.whenRoom<SentBatch | typeof NOT_OPEN>(() => {
        const read = reads.get(id)
        return read !== undefined && 'next' in read ? reads.next(read, id) : NOT_OPEN
      }),
  },
  verify: {
    run: (reads, [id, entity]: [number, string | null]) =>
      reads.whenRoom(() => {
        const open = reads.get(id)
        return (
          open !== undefined && 'step' in open
            ? open
            : reads.keep(id, reads.session.addon.verify(entity))
        ).step()
      }),
  },
  recomputeRoot: {
    run({ session, whenRoom }, [start, end]: [number, number]) {
      if (!(end - start <= STEP_LEAVES)) throw invalidArgument('end', 'is too far from the start')
      return whenRoom(() => session.native.recomputeRoot(start, end))
    },
  },
  signHead: { run: (reads, _given, _call, context) => reads.whenRoom(() => signHead(context)) },
  proveEvent: {
    run: (reads, [position, size]: [unknown, unknown], _call, context) =>
      reads.whenRoom(() => proveEvent(context, position, size)),
  },
  end: { run: (reads, id: number) => reads.end(id) },
  follow: { lasts: 'long-lived', run: follow },
} as const satisfies Readonly<Record<string, ReadingRow> & Record<EngineCall, ReadingRow>>

export type ReadingCall = keyof typeof READING_CALLS
