// Writes log lines as JSON. Each kind of line is rate-limited, so that a repeated failure cannot flood the log.

import { printable } from '../../core/errors/printable.js'
import { clearTimeout, setTimeout, stringifyJson } from '../../core/loop/platform.js'

export const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const
export type LogLevel = (typeof LOG_LEVELS)[number]

/** Only scalars, so that no event or request is logged in full by mistake. */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>>

const WINDOW_MS = 10_000
/** The maximum number of lines of one kind per window. Further lines are only counted. */
const MAX_LINES: Readonly<Record<LogLevel, number>> = {
  debug: 10_000,
  info: 100,
  warn: 10,
  error: 10,
}

export class Logger {
  readonly level: LogLevel
  /** Receives each formatted line, without a line break. */
  readonly write: (line: string) => void
  readonly #counts = new Map<string, { level: LogLevel; kind: LogFields; lines: number }>()
  #timer: NodeJS.Timeout | undefined

  constructor(level: LogLevel, write: (line: string) => void) {
    this.level = level
    this.write = write
  }

  isEnabled(level: LogLevel): boolean {
    return LOG_LEVELS.indexOf(level) >= LOG_LEVELS.indexOf(this.level)
  }

  /** Lines are of one kind if they have the same `event` and the same field `code`. */
  log(level: LogLevel, event: string, fields: LogFields = {}): void {
    if (!this.isEnabled(level)) return
    const { code } = fields
    const key = `${event} ${code}`
    const count = this.#counts.get(key) ?? { level, kind: { of: event, code }, lines: 0 }
    this.#counts.set(key, count)
    this.#timer ??= setTimeout(() => this.flush(), WINDOW_MS).unref()
    if (++count.lines <= MAX_LINES[level]) this.#line(level, event, fields)
  }

  /** Ends the current window, and logs how many lines of each kind were suppressed. */
  flush(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    for (const { level, kind, lines } of this.#counts.values()) {
      const count = lines - MAX_LINES[level]
      if (count > 0) this.#line(level, 'suppressed', { ...kind, count })
    }
    this.#counts.clear()
  }

  #line(level: LogLevel, event: string, fields: LogFields): void {
    this.write(
      printable(stringifyJson({ time: new Date().toISOString(), level, event, ...fields })),
    )
  }
}
