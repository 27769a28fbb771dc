// The common part of both journals: it checks calls, keeps three connections, and wakes those who watch.
import { createHash } from 'node:crypto'
import { isUint8Array } from 'node:util/types'
import { describe } from '../arguments/describe.js'
import { integer } from '../arguments/options.js'
import { CodedError, invalidArgument } from '../engine/errors.js'
import { clearInterval, emitWarning, setInterval } from '../platform.js'
import type { Journal, JournalItem } from '../types/cluster.js'
import { checked, exported } from './arguments.js'
import { Line, type Session } from './line.js'

export const ITEM_MAX_BYTES = 1_000_000
export const READ_MAX_BYTES = 16 * 1024 * 1024
/** How often a watched journal asks for its last item. That finds lost hints and lost connections. */
const LOOK_MS = 1000

export const hashOf = (item: Uint8Array): Buffer => createHash('sha256').update(item).digest()

/** The calls of a journal on one connection. */
export interface Connection {
  put(n: number, item: Uint8Array, hashBefore: Uint8Array): Promise<boolean>
  read(after: number): Promise<JournalItem[]>
  last(): Promise<number>
  /** Removes some of the oldest items below a number. Gives whether more may be left. */
  prune(below: number): Promise<boolean>
}

export interface Opening {
  readonly session: Session
  /** Is given to the one connection that listens for hints. */
  readonly wake: (() => void) | undefined
  /** Warns of a setting with which items can be lost, once. */
  warn(problem: string): void
  /** Ends the other connections. */
  endOthers(reason: Error): void
}

/** Ends a connection whose table or stream is gone. The call is made again on a new one, which finds the journal empty. */
export class Gone extends Error {}

export function reasonOf(error: unknown): string {
  const { message, code } = (error ?? {}) as { message?: string; code?: string }
  return message || code || 'the connection has failed'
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
  checked(() => integer(value, argument, min, Number.MAX_SAFE_INTEGER))

export function journalOver(
  label: string,
  open: (opening: Opening) => Promise<Connection>,
): Journal {
  const warned = new Set<string>()
  const watchers = new Set<() => void>()
  let looking: NodeJS.Timeout | undefined

  const warn = (problem: string) => {
    if (warned.has(problem)) return
    warned.add(problem)
    emitWarning(`The journal ${label} ${problem}.`, {
      type: 'TetralogWarning',
      code: 'TETRALOG_JOURNAL_UNSAFE',
    })
  }
  const wakeAll = () => {
    for (const wake of [...watchers]) wake()
  }
  const endAll = (reason: Error, except?: Line<Connection>) => {
    for (const each of [putting, reading, asking]) if (each !== except) each.end(reason)
  }
  const line = (wake?: () => void) => {
    const made: Line<Connection> = new Line(
      (session) => open({ session, wake, warn, endOthers: (reason) => endAll(reason, made) }),
      endAll,
    )
    return made
  }
  // A long read holds up neither a put nor a hint.
  const putting = line()
  const reading = line()
  const asking = line(wakeAll)

  async function call<T>(
    on: Line<Connection>,
    work: (connection: Connection) => Promise<T>,
  ): Promise<T> {
    if (looking === undefined && watchers.size > 0) startLooking()
    try {
      return await on.run(work).catch((error) => {
        if (error instanceof Gone) return on.run(work)
        throw error
      })
    } catch (error) {
      // It has no cause, because errors of a client may hold its settings.
      const fields = { code: 'ERR_JOURNAL', message: reasonOf(error), retryable: true }
      throw exported(
        new CodedError({ ...fields, written: on === putting && 'unknown' }, { reason: 'away' }),
      )
    }
  }

  function startLooking(): void {
    let seen: number | undefined
    let isUnderWay = false
    const look = async () => {
      if (isUnderWay) return
      isUnderWay = true
      const last = await asking.run((connection) => connection.last()).catch(() => undefined)
      isUnderWay = false
      const isNew = last !== undefined && last !== seen
      seen = last
      if (isNew) wakeAll()
    }
    looking = setInterval(look, LOOK_MS)
    void look()
  }

  function stopLooking(): void {
    clearInterval(looking)
    looking = undefined
  }

  return {
    label,
    async put(n, item, hashBefore) {
      number(n, 'n', 1)
      checked(() => {
        bytes(item, 'item', ITEM_MAX_BYTES)
        bytes(hashBefore, 'hashBefore', 32)
      })
      return call(putting, (connection) => connection.put(n, item, hashBefore))
    },
    async read(after) {
      number(after, 'after', 0)
      return call(reading, (connection) => connection.read(after))
    },
    last: () => call(asking, (connection) => connection.last()),
    async prune(below) {
      number(below, 'below', 0)
      while (await call(reading, (connection) => connection.prune(below)));
    },
    watch(wake) {
      if (typeof wake !== 'function') {
        throw exported(invalidArgument('wake', `must be a function, not ${describe(wake)}`))
      }
      const watcher = () => wake()
      watchers.add(watcher)
      if (looking === undefined) startLooking()
      return () => {
        watchers.delete(watcher)
        if (watchers.size === 0) stopLooking()
      }
    },
    async close() {
      stopLooking()
      endAll(new Error('the journal was closed during the call'))
    },
  }
}
