// Tracks the calls in progress, keeps them within the server's limits, and ends them when their tokens expire or are revoked.

import { clearTimeout, dateNow, setTimeout } from '../../core/loop/platform.js'
import { PERMISSIONS, type Permission } from '../../core/permissions.js'
import { hasRoom } from '../../remote/rpc/memory-budget.js'
import { Share } from '../../remote/rpc/share.js'
import { type Access, type Caller, type Credentials, EXPIRED } from './access.js'
import type { ServerConnection } from './connection.js'
import type { Limits } from './limits.js'
import { stopping, tooMany } from './problem-details.js'

/** The number of calls in progress in each pool. */
export interface Load {
  requests: number
  streams: number
  anonymous: number
}

export interface CallSlot {
  readonly share: Share
  /** Frees the call's slot. */
  release(): void
}

/** Aborts a call. If the reason is an expired or revoked token, `caller` has the permission that remains. */
type Cut = (caller?: Caller) => void

/** A call in progress whose caller has a permission. */
interface AuthorizedCall {
  readonly credentials: Credentials
  readonly right: Permission
  readonly cut: Cut
}

/** The longest wait before the clock is read again, because the system time may be changed meanwhile. */
const CLOCK_CHECK_MS = 60_000

export class Admission {
  readonly load: Load = { requests: 0, streams: 0, anonymous: 0 }
  readonly #access: Access
  readonly #limits: Limits
  readonly #stopping: AbortSignal
  readonly #onRefused: (limit: keyof Load | 'connections') => void
  readonly #authorized = new Set<AuthorizedCall>()
  /** The share of the server's resources that each token uses, while it has calls in progress. */
  readonly #shares = new Map<string | undefined, Share>()
  readonly #anonymous = new Share(true)

  constructor(
    access: Access,
    limits: Limits,
    stopping: AbortSignal,
    onRefused: (limit: keyof Load | 'connections') => void,
  ) {
    this.#access = access
    this.#limits = limits
    this.#stopping = stopping
    this.#onRefused = onRefused
  }

  /** Verifies a signed token that is not cached. Meanwhile its call counts as anonymous. */
  async verify(connection: ServerConnection, credentials: Credentials): Promise<Caller> {
    const release = this.#reserve(connection, 'anonymous')
    try {
      return await this.#access.verify(credentials)
    } finally {
      release()
    }
  }

  /** Reserves a slot for a call, or throws. A public call has no `caller`. */
  admit(
    connection: ServerConnection,
    pool: 'requests' | 'streams',
    credentials: Credentials,
    caller: Caller | undefined,
    cut: Cut,
  ): CallSlot {
    if (caller?.right === undefined)
      return { share: this.#anonymous, release: this.#reserve(connection, 'anonymous') }
    const { right, expiresAt, restriction, tokenName } = caller
    // Tokens with the same restriction use one share, so a tenant gains nothing by having many. Token names contain no line
    // break, so the two kinds of key cannot collide.
    const key = restriction === undefined ? tokenName : `\n${restriction.digest}`
    const share = this.#shares.get(key) ?? new Share(restriction !== undefined)
    const free = this.#reserve(connection, pool, share[pool])
    this.#shares.set(key, share)
    share[pool]++
    const call = { credentials, right, cut }
    this.#authorized.add(call)
    // A request that began before its token expired gets time to finish. A stream does not.
    const graceMs = pool === 'requests' ? this.#limits.sendMs : 0
    const cancel =
      expiresAt === undefined ? undefined : callAt(expiresAt + graceMs, () => cut(EXPIRED))
    const release = (): void => {
      free()
      cancel?.()
      this.#authorized.delete(call)
      share[pool]--
      if (share.requests + share.streams === 0) this.#shares.delete(key)
    }
    return { share, release }
  }

  /** Ends the calls whose tokens no longer grant the permission that they began with. */
  cutRevoked(): void {
    for (const call of this.#authorized) void this.#cutIfRevoked(call)
  }

  resetStreams(): void {
    for (const { credentials, cut } of this.#authorized) if (credentials.isHttp2) cut()
  }

  async #cutIfRevoked(call: AuthorizedCall): Promise<void> {
    const caller =
      this.#access.callerOf(call.credentials) ??
      (await this.#access.verify(call.credentials, false))
    const { right } = caller
    const isRevoked =
      right === undefined || PERMISSIONS.indexOf(right) < PERMISSIONS.indexOf(call.right)
    if (isRevoked && this.#authorized.has(call)) call.cut(caller)
  }

  /** `own` is the number of the token's calls in the pool. */
  #reserve({ isSurplus }: ServerConnection, pool: keyof Load, own = this.load[pool]): () => void {
    const [limits, load] = [this.#limits, this.load]
    if (this.#stopping.aborted) throw stopping()
    const full = isSurplus ? 'connections' : !hasRoom(limits[pool], load[pool] + 1, own + 1) && pool
    if (full) {
      this.#onRefused(full)
      throw tooMany(
        `${limits[full]} ${full === 'anonymous' ? 'anonymous calls' : full}`,
        limits[full],
      )
    }
    load[pool]++
    return () => {
      load[pool]--
    }
  }
}

/** Runs `callback` at a wall-clock time. Returns a function that cancels the timer. */
function callAt(time: number, callback: () => void): () => void {
  let timer: NodeJS.Timeout
  const wait = (): void => {
    const ms = Math.min(Math.max(time - dateNow(), 1), CLOCK_CHECK_MS)
    timer = setTimeout(() => (dateNow() < time ? wait() : callback()), ms).unref()
  }
  wait()
  return () => clearTimeout(timer)
}
