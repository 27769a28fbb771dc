// Warnings of the process. A warning fails the running test unless the test allows its code.
import { on } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { afterAll, beforeAll, beforeEach, TestRunner } from 'vitest'

type Warning = Error & { code?: string }

/** What a store may warn of while its server, its journal or another node is unavailable. */
export const OUTAGE_WARNINGS = [
  'TETRALOG_JOURNAL',
  'TETRALOG_CONNECTION',
  'TETRALOG_NODE_UPKEEP',
  'TETRALOG_RETENTION_FAILED',
  'TETRALOG_HANDLER_FAILED',
  'TETRALOG_WAITING',
]

const allowedInSuites = new Set<readonly string[]>()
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
    if (warning.code === code) messages.push(warning.message)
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
    if (warning.code === code) return warning.message
  throw new Error('The warnings have ended.')
}

function record(warning: Warning): void {
  const code = warning.code ?? warning.name
  const isAllowed =
    allowedInTest.has(code) || [...allowedInSuites].some((codes) => codes.includes(code))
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
