// Keeps what is wrong with a store, and writes each entry to the log once. A component raises a condition, and ends it
// when its own cause has ended. docs/internals/problems.md explains how conditions reach other processes and nodes.

import type { Problem } from '../../types/index.js'
import { printable } from '../errors/printable.js'
import {
  clearTimeout,
  hostname,
  now,
  pid,
  queueMicrotask,
  randomUUID,
  setTimeout,
} from '../loop/platform.js'
import { TIMEOUTS } from '../loop/timeouts.js'
import { warn } from './warnings.js'

export interface Finding extends Problem {
  /**
   * The message without what it quotes of the program's errors. A condition has only this, because no deletion reaches
   * its copies. Only the process that raises it logs the whole message.
   */
  readonly brief?: string | undefined
}

/** What a periodic check covers: the store as a whole, or what only this process can see. */
export type CheckScope = 'store' | 'process'

/** A problem as it travels between threads, processes and nodes. */
export interface Condition extends Problem {
  /** Identifies it while its message changes. Checks that find the same problem give it the same id. */
  readonly id: string
  /** The `Conditions` that has raised it. */
  readonly source: string
  /** The process of that source, which has logged it already. */
  readonly process: string
  /** Whether it has lasted long enough for the log. */
  readonly isDue: boolean
  /** Set if a periodic check has found it. */
  readonly scope?: CheckScope | undefined
}

interface Entry {
  condition: Condition
  /** What `raise()` or the check was given. */
  problem: Finding
  readonly since: number
  timer?: NodeJS.Timeout | undefined
}

/** The limit for each kind, so that a program which fails for every request cannot fill the memory. */
export const MAX_CONDITIONS = 100

/** The warnings of a store's own threads reach the program, whose store logs the problems of other processes itself. */
export const thread = { isOfStore: false }

export const thisProcess = (): string => `process ${pid} on ${hostname()}`

/** The key under which a journal from another of the package's bundles has its conditions. */
export const JOURNAL_CONDITIONS = Symbol.for('tetralog.conditions')

export class Conditions {
  #source: string | undefined
  #count = 0
  readonly #entries = new Map<unknown, Entry>()
  readonly #included = new Set<Pick<Conditions, 'list'>>()
  #heard: readonly Condition[] = []
  #logged = new Map<string, Condition>()
  readonly #listeners = new Set<() => void>()
  #isNotifying = false
  #isClosed = false
  /** Set while a new writer may not have found the problems of its predecessor yet. */
  #settling: NodeJS.Timeout | undefined
  /** Set in a vault while its store logs what the checks find. */
  #leftToStoreUntil: number | undefined

  get source(): string {
    this.#source ??= randomUUID()
    return this.#source
  }

  /** Lists a problem at once, and logs it when it has lasted `afterMs`. Raising a key again replaces its message. */
  raise(key: unknown, problem: Finding, afterMs = 0): void {
    if (!this.has(key) && this.#countOf(problem.code) >= MAX_CONDITIONS) return
    const before = this.#entries.get(key)?.condition
    const id = before?.id ?? `${this.source}/${++this.#count}`
    const entry = this.#store(key, problem, id, afterMs)
    if (entry.condition.isDue) clearTimeout(entry.timer)
    else entry.timer ??= setTimeout(() => this.raise(key, entry.problem), afterMs).unref()
    if (!isSame(before, entry.condition)) this.#changed()
  }

  end(key: unknown): void {
    const entry = this.#entries.get(key)
    if (entry === undefined) return
    clearTimeout(entry.timer)
    this.#entries.delete(key)
    this.#changed()
  }

  /** Raises a problem, or ends it if it is undefined. */
  set(key: unknown, problem: Finding | undefined): void {
    if (problem === undefined) this.end(key)
    else this.raise(key, problem)
  }

  has(key: unknown): boolean {
    return this.#entries.has(key)
  }

  /** Replaces what a check found before. A problem is logged by the first check that finds it `afterMs` later. */
  noteFindings(scope: CheckScope, found: readonly Finding[], afterMs: number): void {
    const ids = new Set<unknown>()
    let hasChanged = now() >= (this.#leftToStoreUntil ?? Infinity)
    if (hasChanged) this.#leftToStoreUntil = undefined
    for (const problem of found) {
      let id = `${scope} ${problem.code} ${problem.name ?? ''} `
      while (ids.has(id)) id += '+'
      ids.add(id)
      const before = this.#entries.get(id)?.condition
      if (!isSame(before, this.#store(id, problem, id, afterMs, scope).condition)) hasChanged = true
    }
    for (const [key, { condition }] of this.#entries)
      if (condition.scope === scope && !ids.has(key)) hasChanged = this.#entries.delete(key)
    if (hasChanged) this.#changed()
  }

  /**
   * Keeps a vault's findings and its lost writer out of the log, because its store logs them as `VAULT_FAILING`. Each
   * check of that store renews this, so the vault logs them again soon after the store has gone.
   */
  leaveLogToStore(): void {
    this.#leftToStoreUntil = now() + 2 * (TIMEOUTS.problemCheck + TIMEOUTS.problems)
  }

  get isLogLeftToStore(): boolean {
    return this.#leftToStoreUntil !== undefined
  }

  /** Lists the conditions of another part too, until the returned function is called. */
  include(other: Pick<Conditions, 'list' | 'watch'>): () => void {
    const unwatch = other.watch(() => this.#changed())
    this.#included.add(other)
    this.#changed()
    return () => {
      unwatch()
      this.#included.delete(other)
      this.#changed()
    }
  }

  /** Replaces the conditions that have come from the writer, or from other nodes. They are not passed back. */
  hear(conditions: readonly Condition[]): void {
    if (conditions.length === 0 && this.#heard.length === 0) return
    this.#heard = conditions.filter(({ source }) => source !== this.#source)
    this.#changed()
  }

  /** Drops what this process has found while it had no writer, and logs no end until the checks have had time to repeat. */
  noteNewWriter(): void {
    clearTimeout(this.#settling)
    this.#settling = setTimeout(() => {
      this.#settling = undefined
      this.#changed()
    }, 3 * TIMEOUTS.problemCheck).unref()
    this.noteFindings('process', [], 0)
  }

  /** The conditions that were raised here, or in an included part. */
  list(): Condition[] {
    const own = [...this.#entries.values()].map(({ condition }) => condition)
    return [...own, ...[...this.#included].flatMap((other) => other.list())]
  }

  /** Like `list()`, with those that were heard of. */
  known(): Condition[] {
    return [...this.list(), ...this.#heard]
  }

  /** Calls back soon after changes, until the returned function is called. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** From now on no end is logged, because closing a store ends its conditions without resolving them. */
  close(): void {
    this.#isClosed = true
    clearTimeout(this.#settling)
    for (const { timer } of this.#entries.values()) clearTimeout(timer)
  }

  #countOf(code: string): number {
    return [...this.#entries.values()].filter(({ condition }) => condition.code === code).length
  }

  #store(key: unknown, problem: Finding, id: string, afterMs: number, scope?: CheckScope): Entry {
    const { code, name, brief: message = problem.message } = problem
    const earlier = this.#entries.get(key)
    const since = earlier?.since ?? now()
    const isDue = earlier?.condition.isDue === true || now() - since >= afterMs
    const origin = { id, source: this.source, process: thisProcess(), isDue, scope }
    const condition = { code, ...(name !== undefined && { name }), message, ...origin }
    const entry = Object.assign(earlier ?? { since }, { condition, problem })
    this.#entries.set(key, entry)
    return entry
  }

  #changed(): void {
    this.#log()
    if (this.#isNotifying) return
    this.#isNotifying = true
    queueMicrotask(() => {
      this.#isNotifying = false
      for (const listener of this.#listeners) listener()
    })
  }

  #log(): void {
    const [before, process] = [this.#logged, thisProcess()]
    const isLeftToStore = ({ id, code, scope }: Condition): boolean =>
      this.isLogLeftToStore &&
      !before.has(id) &&
      (scope !== undefined || code === 'WRITER_UNREACHABLE')
    const due = this.known().filter((one) => one.isDue && !isLeftToStore(one))
    const ofProcess = new Set(due.filter((one) => one.process === process).map(({ id }) => id))
    const isForHere = ({ source, id }: Condition): boolean =>
      source === this.#source || !(ofProcess.has(id) || thread.isOfStore)
    this.#logged = new Map(due.filter(isForHere).map((one) => [one.id, one]))
    for (const [id, one] of this.#logged)
      if (!before.has(id)) warn('TETRALOG_PROBLEM', `${one.code}: ${printable(this.#textOf(one))}`)
    const isStopped = this.known().some(stopsChecks)
    for (const [id, one] of before) {
      if (this.#logged.has(id) || this.#isClosed) continue
      // A check that could not look for a problem does not show that it has ended.
      const isUnchecked = this.#settling
        ? one.scope !== undefined
        : isStopped && one.scope === 'store'
      if (isUnchecked && !stopsChecks(one)) this.#logged.set(id, one)
      else
        warn('TETRALOG_PROBLEM_ENDED', `${one.code} has ended. It was: ${printable(one.message)}`)
    }
  }

  #textOf(condition: Condition): string {
    const raised = [...this.#entries.values()].find((entry) => entry.condition === condition)
    return (condition.scope === undefined && raised ? raised.problem : condition).message
  }
}

/** Logs a problem that a store leaves behind when it closes, and so cannot list. */
export function logLeftBehind(problem: Problem): void {
  new Conditions().raise(problem, problem)
}

/** Logs a problem that opening has resolved before there was a store to list it. */
export function logResolved(problem: Problem): void {
  const conditions = new Conditions()
  conditions.raise(problem, problem)
  conditions.end(problem)
}

const stopsChecks = ({ code, name }: Problem): boolean =>
  code === 'WRITER_UNREACHABLE' || (code === 'UNKNOWN' && name === 'consumers')

const isSame = (one: Condition | undefined, other: Condition): boolean =>
  one?.code === other.code && one.message === other.message && one.isDue === other.isDue
