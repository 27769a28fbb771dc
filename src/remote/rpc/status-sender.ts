// Builds the status that a server sends to one client, and detects when it has changed.

import { bucketDurability } from '../../bucket/store/durability.js'
import type { StoreContext } from '../../core/context.js'
import { knownDeclarations } from '../../personal/hook.js'
import type { LogStatus } from './handshake.js'
import { hashAt } from './seen.js'

export class StatusSender {
  readonly #context: StoreContext
  #info = ''
  /** The declaration that the client certainly has. */
  #declaration: string | undefined
  #newest = -1
  #hash: string | undefined
  /** The last status that the client certainly has, and the log's change count at that time. */
  #known: { readonly status: LogStatus; readonly changes: number } | undefined

  constructor(context: StoreContext) {
    this.#context = context
  }

  current(): LogStatus {
    this.#context.session.native.catchUpNow()
    this.#declaration = knownDeclarations(this.#context.queue).newest.text
    return { ...this.#read(), declaration: this.#declaration }
  }

  #read(): LogStatus {
    const { session, info, access } = this.#context
    const { native } = session
    const { deletionEpoch, expiries, hasExpired } = native
    const newest = native.newest()
    if (newest !== this.#newest) this.#hash = hashAt(session, newest)
    this.#newest = newest
    const status: { -readonly [K in keyof LogStatus]: LogStatus[K] } = {
      newest,
      deletionEpoch: access.limits?.deletions.epoch ?? deletionEpoch,
      // A client uses this only to look for a newer saved state, and a limited client has no saved states.
      expiries: access.limits === undefined ? expiries : 0,
      hasExpired,
      hasLost: hasExpired && native.hasLost,
    }
    const { text } = info
    const { problem } = session.health
    if (this.#hash !== undefined) status.hash = this.#hash
    if (deletionEpoch > 0 && access.limits === undefined)
      status.epochHash = session.addon.epochHash(deletionEpoch) ?? undefined
    if (bucketDurability(this.#context).level) status.bucket = bucketDurability(this.#context).level
    if (text !== this.#info) status.info = text
    if (problem !== undefined) status.problem = problem
    this.#info = text
    return status
  }

  /** Returns the status if the client lacks it. `isHeard` says whether the client is sure to process it. */
  news(isHeard: boolean): LogStatus | undefined {
    const { session, info, access } = this.#context
    const known = this.#known
    // The change count takes one call into the engine, whereas the whole status takes six.
    const changes = session.addon.changeCountNow()
    const declaration = knownDeclarations(this.#context.queue).newest.text
    const isDeclared = declaration === this.#declaration
    const isSame =
      isDeclared &&
      changes === known?.changes &&
      known.status.problem === session.health.problem &&
      known.status.bucket === bucketDurability(this.#context).level &&
      (access.limits === undefined ||
        access.limits.deletions.epoch === known.status.deletionEpoch) &&
      info.text === this.#info
    if (isSame) return undefined
    const status = this.#read()
    // Send nothing if no field differs. That would reveal to a limited client that events outside its limits have
    // changed.
    const isNews = known === undefined || status.info !== undefined || differ(status, known.status)
    if (isHeard) this.#known = { status, changes }
    if (isHeard) this.#declaration = declaration
    if (!isDeclared) return { ...status, declaration }
    return isNews ? status : undefined
  }
}

const differ = (one: LogStatus, other: LogStatus): boolean =>
  one.newest !== other.newest ||
  one.deletionEpoch !== other.deletionEpoch ||
  one.expiries !== other.expiries ||
  one.hasExpired !== other.hasExpired ||
  one.bucket !== other.bucket ||
  one.hasLost !== other.hasLost ||
  one.problem !== other.problem
