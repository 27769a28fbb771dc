// The common part of the PostgreSQL and NATS journals. A driver implements the calls on one connection, and
// `journalOver()` turns that into a `Journal`. It validates arguments, keeps three self-healing connections, and wakes
// watchers when there may be new entries. Nodes announce their entries with notifications called hints, and polling
// makes up for hints that get lost.

import { createHash } from 'node:crypto'
import { isUint8Array } from 'node:util/types'
import { causesOf } from '../../core/errors/causes.js'
import { describe } from '../../core/errors/describe.js'
import { CodedError, invalidArgument } from '../../core/errors/errors.js'
import { Conditions, JOURNAL_CONDITIONS } from '../../core/health/conditions.js'
import { clearTimeout, now, setTimeout, wait } from '../../core/loop/platform.js'
import { Task } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import { integer } from '../../core/validate/options.js'
import type { Journal, JournalCallOptions, JournalItem } from '../../types/cluster.js'
import { type ConnectionControl, ReconnectingConnection } from './reconnecting-connection.js'

export const ITEM_MAX_BYTES = 1_000_000
export const READ_MAX_BYTES = 16 * 1024 * 1024
/** How often a watched journal polls for its last entry, to detect lost hints and dead connections. */
const PROBE_MS = 1000
/** How often it polls on a connection that cannot receive hints. */
const POLL_MS = 100
const RECHECK_MS = 60_000
/** The shortest time between two hints. A hint covers all earlier puts, and costs about a fifth of a put. */
const HINT_MS = 5
/**
 * The same interval while nodes are racing. They then learn of each other's entries by losing, and need fewer hints.
 */
const RACING_HINT_MS = 25
/** How long nodes count as racing after a refused put. */
const RACE_MS = 200
/** A put that starts this soon after the previous one shares its hint with later puts. */
const BUSY_MS = 2
/** How long closing waits for the last hint. */
const LAST_HINT_MS = 250
/** The timeout to use until a caller passes one, and the lower bound for any timeout. */
const TIMEOUT_MS = { usual: 10_000, min: 2000 } as const
const MIN_CONNECT_MS = 4000
const TRANSFERS_IDLE_MS = 2000

export const hashOf = (item: Uint8Array): Buffer => createHash('sha256').update(item).digest()

export interface PutResult {
  readonly isStored: boolean
  /** Whether the put sent no hint, so that the caller must call `hint()`. */
  readonly owesHint: boolean
}

/** The calls that a driver implements on one connection. */
export interface JournalConnection {
  /** If `sharesHint` is set, the driver may skip the hint and return `owesHint`. */
  put(n: number, item: Uint8Array, hashBefore: Uint8Array, sharesHint: boolean): Promise<PutResult>
  read(after: number, maxBytes: number): Promise<JournalItem[]>
  last(): Promise<number>
  /** A cheaper `last()`, whose result may be stale. */
  peek(): Promise<number>
  /** Whether this connection can receive hints. */
  readonly canListen: boolean
  hint?(): Promise<unknown>
  /** Removes some of the oldest entries below a number. Returns whether more may be left. */
  prune(below: number): Promise<boolean>
}

export interface ConnectContext {
  readonly session: ConnectionControl
  /** Set only for the connection that listens for hints, which calls it for each one. */
  readonly wake: (() => void) | undefined
  /** Reports a server setting that can lose or expose entries. */
  reportUnsafe(problem: string): void
  /** Closes the journal's other connections. */
  endOthers(reason: Error): void
}

/** The table or stream was deleted. The call is retried on a new connection, which finds an empty journal. */
export class JournalGoneError extends Error {}

/** The server responds, but the journal cannot be used until an operator has finished something, so opening does not wait. */
export class RefusedJournalError extends Error {
  readonly advice: string

  constructor(message: string, advice: string) {
    super(message)
    this.advice = advice
  }
}

export function reasonOf(error: unknown): string {
  const { message, code } = (error ?? {}) as { message?: string; code?: string }
  return message || code || 'the connection failed'
}

/** OpenSSL's codes for a certificate that no trusted authority has signed. */
const UNTRUSTED = new Set<unknown>([
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
])

/** No server of the journal could be used. `advice` says what to do, if the cause is known. */
export class ConnectError extends Error {
  readonly advice: string | undefined

  /** `trusting` says how the driver is given an authority's certificate. */
  constructor(failures: readonly (readonly [server: string, error: unknown])[], trusting: string) {
    super(failures.map(([server, error]) => `${server}: ${reasonOf(error)}`).join('; '))
    const codes = failures.flatMap(([, error]) => causesOf(error)).map((one) => Object(one).code)
    if (codes.some((code) => UNTRUSTED.has(code)))
      this.advice = `Node.js does not trust the authority that signed the server's certificate. Pass that authority's certificate ${trusting}.`
    else if (codes.includes('ERR_TLS_CERT_ALTNAME_INVALID'))
      this.advice = "Connect with a host name that is in the server's certificate."
    else if (codes.includes('CERT_HAS_EXPIRED')) this.advice = "Renew the server's certificate."
  }
}

function bytes(value: unknown, argument: string, max: number): void {
  if (!isUint8Array(value)) {
    throw invalidArgument(
      argument,
      `must be a Uint8Array, not ${typeof value === 'string' ? 'a string' : describe(value)}`,
    )
  }
  if (value.length > max)
    throw invalidArgument(argument, `must have at most ${max} bytes, not ${value.length}`)
}

const number = (value: unknown, argument: string, min: number) =>
  integer(value, argument, min, Number.MAX_SAFE_INTEGER)

/** Lets a driver run calls of its own on the journal's connections. They fail as the journal's calls do. */
export interface JournalCalls<C> {
  reading<T>(work: (connection: C) => Promise<T>): Promise<T>
  /** Uses the connection that listens for hints. */
  polling<T>(work: (connection: C) => Promise<T>): Promise<T>
  /** Uses a further connection, so that large values delay nothing else. It is closed when it is idle. */
  transferring<T>(work: (connection: C) => Promise<T>): Promise<T>
  /** Reports a put that the driver has made on another connection, so that its hint is sent. */
  notePut(isStored: boolean): void
}

export interface JournalDriver<C extends JournalConnection> {
  readonly label: string
  readonly maxItemBytes: number
  /** The connect timeout from the client library's options, if the user set one. */
  readonly connectMs: unknown
  open(opening: ConnectContext): Promise<C>
  /** Returns further members of the journal. */
  extend?(calls: JournalCalls<C>): object
  onClose?(): void
  /** Returns what to do about an error that does not go away by itself. */
  adviceFor?(error: unknown): string | undefined
}

export function journalOver<C extends JournalConnection>(driver: JournalDriver<C>): Journal {
  const { label, maxItemBytes, connectMs, open } = driver
  const watchers = new Set<() => void>()
  let stopPolling: (() => void) | undefined
  let timeoutMs: number = TIMEOUT_MS.usual
  let hinting: Promise<void> | undefined
  let [needsHint, hintedAt, closings] = [false, 0, 0]
  let [busyUntil, racingUntil] = [0, 0]

  const conditions = new Conditions()
  let unsafe = new Set<string>()
  let checkedAt = 0
  /** Each new connection checks the server's settings, and its findings replace the earlier ones. */
  const openChecked = async (opening: Omit<ConnectContext, 'reportUnsafe'>) => {
    const found = new Set<string>()
    const connection = await open({
      ...opening,
      reportUnsafe: (problem) => void found.add(problem),
    })
    for (const problem of unsafe) if (!found.has(problem)) conditions.end(problem)
    for (const problem of found)
      conditions.raise(problem, {
        code: 'JOURNAL_UNSAFE',
        message: `The journal ${label} ${problem}.`,
      })
    unsafe = found
    checkedAt = now()
    return connection
  }
  const wakeAll = () => {
    for (const wake of [...watchers]) wake()
  }
  const endAll = (reason: Error, except?: ReconnectingConnection<C>) => {
    for (const each of [...connections, forTransfers]) if (each !== except) each.end(reason)
  }
  const newConnection = (wake?: () => void) => {
    const made: ReconnectingConnection<C> = new ReconnectingConnection({
      open: (session) =>
        openChecked({ session, wake, endOthers: (reason) => endAll(reason, made) }),
      timeoutMs: () => timeoutMs,
      connectMs: () => Math.max(timeoutMs, MIN_CONNECT_MS, Number(connectMs) || 0),
      // All connections take the same route to the server, so silence on one replaces the others too. The poll every
      // second thus also detects a stalled upload, whose sender cannot see its progress.
      onSilence(reason) {
        for (const each of [...connections, forTransfers])
          if (!each.isReceiving) each.replace(reason)
      },
      // Open all connections in parallel. A node would otherwise wait for each in turn.
      onSlowConnect() {
        for (const each of connections) each.connect()
      },
    })
    return made
  }
  // Separate connections keep a long read from delaying puts and hints.
  const forPuts = newConnection()
  const forReads = newConnection()
  const forPolls = newConnection(wakeAll)
  const connections = [forPuts, forReads, forPolls]
  const forTransfers = newConnection()
  let transfersIdle: NodeJS.Timeout | undefined
  const endIdleTransfers = () => {
    clearTimeout(transfersIdle)
    const end = () => forTransfers.isBusy || forTransfers.end(new Error('the transfer has ended'))
    transfersIdle = setTimeout(end, TRANSFERS_IDLE_MS).unref()
  }

  /** Notices that an unsafe setting has been corrected, although the other connections stay open. */
  async function checkAgain(): Promise<void> {
    checkedAt = now()
    const forCheck = newConnection()
    await forCheck.run(async () => {}).catch(() => {})
    forCheck.end(new Error('the check has ended'))
  }

  async function call<T>(
    on: ReconnectingConnection<C>,
    options: JournalCallOptions | undefined,
    work: (connection: C) => Promise<T>,
  ): Promise<T> {
    if (options?.timeoutMs) timeoutMs = Math.max(options.timeoutMs, TIMEOUT_MS.min)
    if (watchers.size > 0) stopPolling ??= startPolling()
    try {
      return await on.run(work, options?.onProgress).catch((error) => {
        if (error instanceof JournalGoneError) return on.run(work, options?.onProgress)
        throw error
      })
    } catch (error) {
      // Attach no cause, because a client library's error may contain its settings, including the password.
      const fields = { code: 'ERR_JOURNAL', message: reasonOf(error), retryable: true }
      const isRefused = error instanceof RefusedJournalError
      const advice =
        isRefused || error instanceof ConnectError ? error.advice : driver.adviceFor?.(error)
      const details = { reason: 'away', ...(advice && { advice }), ...(isRefused && { isRefused }) }
      throw new CodedError({ ...fields, written: on === forPuts && 'unknown' }, details)
    }
  }

  /** Polls for new entries, and returns the function that stops polling. */
  function startPolling(): () => void {
    let seen: number | undefined
    let pauseMs = PROBE_MS
    // A failed poll is not reported, because the node's next call fails in the same way.
    const task = new Task({ keeps: 'process', backoff: [PROBE_MS, PROBE_MS] })
    void task.run(async () => {
      const peek = (connection: JournalConnection) => {
        pauseMs = connection.canListen ? PROBE_MS : POLL_MS
        return connection.peek()
      }
      // A running call already probes the connection. A second call's reply would hide that the first one is stuck.
      const last = forPolls.isBusy ? seen : await forPolls.run(peek).catch(() => undefined)
      if (last !== undefined && last !== seen && !task.isStopped) wakeAll()
      seen = last
      if (unsafe.size > 0 && !task.isStopped && now() - checkedAt > RECHECK_MS) void checkAgain()
      return pauseMs
    })
    return () => {
      task.stop()
      stopPolling = undefined
    }
  }

  /**
   * Sends hints, at a limited rate, until none is owed. A failed hint is not retried, since polling finds the entry.
   */
  async function sendHints(): Promise<void> {
    const before = closings
    do {
      const leftMs = hintedAt + (now() < racingUntil ? RACING_HINT_MS : HINT_MS) - now()
      if (leftMs > 0) await wait(Math.ceil(leftMs))
      needsHint = false
      hintedAt = now()
      if (closings === before)
        await forPolls.run(async (connection) => connection.hint?.()).catch(() => {})
    } while (needsHint)
    hinting = undefined
  }

  function notePut(isStored: boolean, owesHint: boolean): void {
    if (!isStored) racingUntil = now() + RACE_MS
    if (!isStored || !owesHint) return
    needsHint = true
    hinting ??= sendHints()
  }

  const journal: Journal = {
    ...driver.extend?.({
      reading: (work) => call(forReads, undefined, work),
      polling: (work) => call(forPolls, undefined, work),
      transferring: (work) => call(forTransfers, undefined, work).finally(endIdleTransfers),
      // A closed journal has no watchers, and must not be opened again for a hint.
      notePut: (isStored) => notePut(isStored, watchers.size > 0),
    }),
    label,
    acceptsOptions: true,
    maxItemBytes,
    async put(n, item, hashBefore, options) {
      number(n, 'n', 1)
      bytes(item, 'item', ITEM_MAX_BYTES)
      bytes(hashBefore, 'hashBefore', 32)
      return call(forPuts, options, async (connection) => {
        const before = closings
        const sharesHint = now() < Math.max(busyUntil, racingUntil)
        const { isStored, owesHint } = await connection.put(n, item, hashBefore, sharesHint)
        busyUntil = now() + BUSY_MS
        notePut(isStored, owesHint && closings === before)
        return isStored
      })
    },
    async read(after, options) {
      number(after, 'after', 0)
      const wanted = number(options?.maxBytes ?? READ_MAX_BYTES, 'options.maxBytes', 0)
      const maxBytes = Math.min(wanted, READ_MAX_BYTES)
      return call(forReads, options, (connection) => connection.read(after, maxBytes))
    },
    last: (options) => call(forPolls, options, (connection) => connection.last()),
    async prune(below, options) {
      number(below, 'below', 0)
      while (await call(forReads, options, (connection) => connection.prune(below)))
        options?.onProgress?.()
    },
    watch(wake) {
      if (typeof wake !== 'function') {
        throw invalidArgument('wake', `must be a function, not ${describe(wake)}`)
      }
      const watcher = () => wake()
      watchers.add(watcher)
      stopPolling ??= startPolling()
      return () => {
        watchers.delete(watcher)
        if (watchers.size === 0) stopPolling?.()
      }
    },
    async close() {
      if (hinting !== undefined) await within(LAST_HINT_MS, hinting, undefined)
      closings++
      driver.onClose?.()
      stopPolling?.()
      endAll(new Error('the journal was closed during the call'))
    },
  }
  return Object.defineProperty(journal, JOURNAL_CONDITIONS, { value: conditions })
}
