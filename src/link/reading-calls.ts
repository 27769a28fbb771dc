// The calls by which a client reads a server's store. All need the right `read`.
import type { NativeRead, NativeVerify } from '../engine/binding.js'
import type { Engine, EngineCall } from '../engine/engine.js'
import { closed } from '../engine/errors.js'
import type { Waiting } from '../follow/wake-ups.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { isLast } from '../read/batch.js'
import type { Session } from '../read/session.js'
import { asWhole } from '../read/spec.js'
import type { Call, CallDeclaration } from '../writer/writer.js'

/** Reads that a connection has open. The oldest one ends when there are more, and its client begins it again. */
const MOST_OPEN = 256

/** The reads of one connection. */
export class Reads {
  readonly session: Session
  /** Runs work that makes a batch, when the client has taken those before. */
  readonly whenRoom: <T>(work: () => T | Promise<T>) => T | Promise<T>
  /** In the order of their last use. */
  readonly #open = new Map<number, NativeRead | NativeVerify>()

  constructor(session: Session, whenRoom: Reads['whenRoom']) {
    this.session = session
    this.whenRoom = whenRoom
  }

  /** Gives the first batch of a read. With an `id` the read stays open for the next ones. */
  first(spec: Uint8Array, id?: number): Uint8Array | Promise<Uint8Array | null> {
    const { addon, answer } = this.session
    const length = addon.readNow(asWhole(spec), answer)
    const bytes = length < 0 ? undefined : answer.slice(0, length)
    if (bytes !== undefined && isLast(bytes)) return bytes
    const read = addon.begun()
    if (id !== undefined) this.keep(id, read)
    if (bytes === undefined) return this.next(read, id)
    if (id === undefined) read.cancel()
    return bytes
  }

  async next(read: NativeRead, id: number | undefined): Promise<Uint8Array | null> {
    let bytes: Uint8Array | null = null
    try {
      bytes = await read.next()
      return bytes
    } finally {
      if (id === undefined) read.cancel()
      else if (bytes === null || isLast(bytes)) this.end(id)
    }
  }

  keep<T extends NativeRead | NativeVerify>(id: number, read: T): T {
    if (this.#open.get(id) === read) this.#open.delete(id)
    else this.end(id)
    this.#open.set(id, read)
    if (this.#open.size > MOST_OPEN) this.end(this.#open.keys().next().value as number)
    return read
  }

  get(id: number): NativeRead | NativeVerify | undefined {
    const read = this.#open.get(id)
    return read && this.keep(id, read)
  }

  end(id: number): void {
    const read = this.#open.get(id)
    this.#open.delete(id)
    if (read !== undefined && 'cancel' in read) read.cancel()
    else read?.end()
  }

  close(): void {
    for (const id of [...this.#open.keys()]) this.end(id)
  }
}

interface Row extends Pick<CallDeclaration, 'lasts'> {
  run(reads: Reads, given: never, call: Call): unknown
}

/** The answer for a read that the server does not have open. */
export const NOT_OPEN = 'not open'

function ofEngine<N extends EngineCall | 'hasExpiredBy' | 'linkStart'>(name: N) {
  return {
    run: ({ session, whenRoom }: Reads, given: Parameters<Engine[N]>) =>
      whenRoom<ReturnType<Engine[N]>>(() =>
        (session.native[name] as (...given: unknown[]) => ReturnType<Engine[N]>)(...given),
      ),
  }
}

/** Runs a whole read, which ends when its call is stopped. */
function whole(step: 'count' | 'explain') {
  return {
    run: ({ session, whenRoom }: Reads, spec: Uint8Array, { signal }: Call) =>
      whenRoom(async () => {
        signal?.throwIfAborted()
        const read = session.addon.read(spec)
        const stop = (): void => read.cancel()
        onAbort(signal, stop)
        try {
          return await read[step]()
        } finally {
          offAbort(signal, stop)
          stop()
        }
      }),
  }
}

/** A follower that waits, as its client describes it. */
export interface Followed extends Pick<Waiting, 'position' | 'isUrgent'> {
  readonly spec: Uint8Array
  readonly tellAt: number
}

/** Waits until there are events for a follower, or its place has moved as far as it wants to know. Gives the next batch. */
async function follow(
  reads: Reads,
  { spec, position, tellAt, isUrgent }: Followed,
  { signal }: Call,
): Promise<Uint8Array | null> {
  const { session } = reads
  const { wakeUps } = session
  await new Promise<void>((resolve, reject) => {
    let place = position
    const end = (): void => {
      offAbort(signal, waiting.fail)
      session.done(waiting)
      wakeUps.stop(waiting)
      waiting.isUrgent = false
      wakeUps.updatePosition(waiting)
    }
    const waiting = {
      id: wakeUps.newId(),
      tellAt,
      isUrgent,
      get position() {
        return Math.max(place, wakeUps.upTo)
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
    // A place that the log lacks is refused by the read.
    place = position > session.native.newest() ? Number.NaN : wakeUps.wait(waiting, spec)
    if (Number.isNaN(place)) return resolve()
    session.wait(waiting)
    onAbort(signal, waiting.fail)
    wakeUps.updatePosition(waiting)
  })
  return reads.whenRoom(() => (signal?.aborted ? null : reads.first(spec)))
}

export const READING_CALLS = {
  head: ofEngine('head'),
  newest: { run: ({ session }) => session.native.newest() },
  versionAsync: ofEngine('versionAsync'),
  appended: ofEngine('appended'),
  entitiesFor: ofEngine('entitiesFor'),
  identify: ofEngine('identify'),
  missed: ofEngine('missed'),
  isChangedSince: ofEngine('isChangedSince'),
  newestExpired: ofEngine('newestExpired'),
  mayHaveExpired: ofEngine('mayHaveExpired'),
  newestLost: ofEngine('newestLost'),
  hasExpiredBy: ofEngine('hasExpiredBy'),
  linkStart: ofEngine('linkStart'),
  stats: ofEngine('stats'),
  stateGet: ofEngine('stateGet'),
  stateList: ofEngine('stateList'),
  count: whole('count'),
  explain: whole('explain'),
  read: {
    run: (reads, [id, spec]: [number, Uint8Array]) => reads.whenRoom(() => reads.first(spec, id)),
  },
  next: {
    run: (reads, id: number) =>
      reads.whenRoom<Uint8Array | null | typeof NOT_OPEN>(() => {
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
  end: { run: (reads, id: number) => reads.end(id) },
  follow: { lasts: 'standing', run: follow },
} as const satisfies Readonly<Record<string, Row> & Record<EngineCall, Row>>

export type ReadingCall = keyof typeof READING_CALLS
