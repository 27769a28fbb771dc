// The client's proxies for a server's engine, and for the wake-ups of followers.

import type { Engine } from '../../core/addon/engine.js'
import { KeepAlive } from '../../core/loop/alive.js'
import { isStream } from '../../core/read/spec.js'
import type { Waiter, WakeUps } from '../../core/read/wake-ups.js'
import type { RpcClient } from './client.js'
import { GroupedReads } from './grouped-reads.js'
import type { RemoteOptions } from './pending-call.js'
import type { ReadingCall, RemoteWaiter } from './reading-calls.js'
import { newReadId, RemoteRead } from './remote-read.js'

const CURRENT = { isCurrent: true } as const

export function remoteEngine(rpc: RpcClient): Engine {
  const grouped = new GroupedReads(rpc)
  const groupedCurrent = new GroupedReads(rpc, true)
  const remote =
    (name: ReadingCall, options?: RemoteOptions) =>
    (...given: unknown[]): Promise<never> =>
      rpc.call({ name }, given, options) as Promise<never>
  const ofValues =
    (name: ReadingCall) =>
    (...given: unknown[]): Promise<never> => {
      rpc.hasUsedValues = true
      return remote(name)(...given)
    }
  return {
    head: remote('head'),
    askNewest: remote('newest'),
    pinLog: () => rpc.pinLog(),
    versionAsync: remote('versionAsync'),
    lastVersion: remote('lastVersion'),
    appended: remote('appended'),
    entitiesFor: remote('entitiesFor'),
    identify: remote('identify'),
    missed: remote('missed'),
    isChangedSince: remote('isChangedSince'),
    newestExpired: remote('newestExpired'),
    mayHaveExpired: remote('mayHaveExpired'),
    newestLost: remote('newestLost'),
    hasExpiredBy: remote('hasExpiredBy'),
    linkStart: remote('linkStart'),
    recomputeRoot: remote('recomputeRoot'),
    current: {
      head: remote('head', CURRENT),
      versionAsync: remote('versionAsync', CURRENT),
      lastVersion: remote('lastVersion', CURRENT),
      read: (spec) => new RemoteRead(rpc, spec, isStream(spec) ? groupedCurrent : undefined, true),
    },
    server: { signHead: remote('signHead'), proveEvent: remote('proveEvent') },
    stats: remote('stats'),
    stateGet: ofValues('stateGet'),
    stateGetMany: ofValues('stateGetMany'),
    stateList: ofValues('stateList'),
    info: () => rpc.info,
    newest: () => rpc.status.newest,
    catchUpNow: () => false,
    get deletionEpoch() {
      return rpc.status.deletionEpoch
    },
    get expiries() {
      return rpc.status.expiries
    },
    get hasExpired() {
      return rpc.status.hasExpired
    },
    get hasLost() {
      return rpc.status.hasLost
    },
    read: (spec) => new RemoteRead(rpc, spec, isStream(spec) ? grouped : undefined),
    verify(entity) {
      const id = newReadId()
      return { step: () => remote('verify')(id, entity), end: () => rpc.sendOneWay('end', id) }
    },
    close: async () => null,
  }
}

/** The server wakes a follower after at most this many non-matching events, so that its position keeps advancing. */
const MAX_PASSED = 4096

const FOLLOW = { name: 'follow', lasts: 'long-lived' } as const

/** Each follower waits in its own call, whose response is its next batch. */
export class RemoteWakeUps implements WakeUps {
  /** A client does not track a common position for its followers. */
  readonly upTo = -1
  readonly #rpc: RpcClient
  readonly #waits = new Map<number, AbortController>()
  readonly #alive = new KeepAlive()
  #keeping = 0
  #lastId = 0

  constructor(rpc: RpcClient) {
    this.#rpc = rpc
  }

  newId(): number {
    return ++this.#lastId
  }

  wait(one: Waiter, packed: Uint8Array): number {
    const { id, position, isUrgent } = one
    const spec = new Uint8Array(packed)
    const followed: RemoteWaiter = {
      spec,
      position,
      isUrgent,
      notifyAt: Math.min(one.notifyAt, position + MAX_PASSED),
    }
    const stop = new AbortController()
    this.#waits.set(id, stop)
    const wake = (first: unknown): void => {
      if (this.#waits.get(id) !== stop) return
      this.#waits.delete(id)
      one.wake(
        position,
        true,
        first instanceof Uint8Array ? new RemoteRead(this.#rpc, spec, first) : undefined,
      )
    }
    // Wake the follower after an error too. Its next read then reports the problem.
    this.#rpc.call(FOLLOW, followed, { signal: stop.signal }).then(wake, wake)
    return position
  }

  stop({ id }: Waiter): void {
    this.#waits.get(id)?.abort()
    this.#waits.delete(id)
  }

  keepProcessAlive(): void {
    this.#alive.set(++this.#keeping > 0)
  }

  release(): void {
    this.#alive.set(--this.#keeping > 0)
  }

  /** Does nothing, because the server sees every append itself. */
  notify(): void {}

  /** Does nothing, because the server wakes an urgent follower within 10 ms when its position has advanced. */
  updatePosition(): void {}
}
