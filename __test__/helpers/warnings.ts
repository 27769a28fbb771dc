// Warnings of the process. A warning fails the running test unless the test allows its code. The warning of a problem
// goes by the problem's code, such as 'TASK_FAILING'.
import { on } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { afterAll, beforeAll, beforeEach, TestRunner } from 'vitest'

type Warning = Error & { code?: string }

/** What a store may warn of while its server, its journal or another node is unavailable. */
export const OUTAGE_WARNINGS = ['TASK_FAILING', 'TETRALOG_HANDLER_FAILED']

/**
 * The problems that reach the log only after some seconds. Whether a test sees them there depends on the speed of its
 * machine, so tests assert `problems()` instead.
 */
export const LOGGED_LATER = [
  'BASE_MISSING',
  'BUCKET_UNUSED',
  'CONSUMER_FAILING',
  'CONSUMER_PAUSED',
  'CONSUMER_PAUSED_MANUALLY',
  'CONSUMER_STOPPED',
  'DAMAGED',
  'DEAD_LETTERS',
  'ERASURE_INCOMPLETE',
  'EVENTS_MISSED',
  'FILES_EXPOSED',
  'JOURNAL_FAILING',
  'JOURNAL_NEEDS_BACKUP',
  'PROJECTION_FAILING',
  'PROJECTION_OUTDATED',
  'PROJECTION_STOPPED',
  'RETENTION_HELD',
  'UNKNOWN',
  'VAULT_FAILING',
  'WRITER_FAILING',
  'WRITER_UNREACHABLE',
  'TETRALOG_PROBLEM_ENDED',
]

/** The other problems with this code are logged at once. */
const BUCKET_FOUND_LATER = 'BUCKET_FAILING: The store cannot use its bucket.'

export const codeOf = ({
  code,
  message,
}: {
  code?: string
  message: string
}): string | undefined => (code === 'TETRALOG_PROBLEM' ? message.split(':', 1)[0] : code)

const allowedInSuites = new Set<readonly string[]>([LOGGED_LATER])
const allowedInTest = new Set<string>()
const unexpected: Warning[] = []

/**
 * Allows warnings with these codes until the running test ends. Outside a test it covers the enclosing `describe` or file.
 * It does not require them, because many depend on timing.
 */
export function allowWarnings(...codes: string[]): void {
  if (TestRunner.getCurrentTest() !== undefined) {
    for (const code of codes) allowedInTest.add(code)
    return
  }
  beforeAll(() => {
    allowedInSuites.add(codes)
    return () => allowedInSuites.delete(codes)
  })
}

/** Allows warnings with a code, and collects their messages while something runs. */
export async function warningsOf(code: string, run: () => unknown): Promise<string[]> {
  const messages: string[] = []
  const listen = (warning: Warning): void => {
    if (codeOf(warning) === code) messages.push(warning.message)
  }
  allowWarnings(code)
  process.on('warning', listen)
  try {
    await run()
    await setImmediate()
  } finally {
    process.off('warning', listen)
  }
  return messages
}

/** Allows warnings with a code, and resolves to the message of the next one. */
export async function nextWarning(code: string): Promise<string> {
  allowWarnings(code)
  for await (const [warning] of on(process, 'warning'))
    if (codeOf(warning) === code) return warning.message
  throw new Error('The warnings have ended.')
}

function record(warning: Warning): void {
  const code = codeOf(warning) ?? warning.name
  const isAllowed =
    warning.message.startsWith(BUCKET_FOUND_LATER) ||
    allowedInTest.has(code) ||
    [...allowedInSuites].some((codes) => codes.includes(code))
  if (!isAllowed) unexpected.push(warning)
}

async function check(): Promise<void> {
  // A warning is delivered in a later tick.
  await setImmediate()
  allowedInTest.clear()
  const lines = unexpected.splice(0).map(({ code, name, message }) => `${code ?? name}: ${message}`)
  if (lines.length > 0) throw new Error(`Unexpected warnings:\n${lines.join('\n')}`)
}

/** Replaces the printing of warnings by a check after each test and its cleanup, and after the file. */
export function failOnWarnings(): void {
  process.removeAllListeners('warning').on('warning', record)
  beforeEach(({ onTestFinished }) => onTestFinished(check))
  afterAll(check)
}
