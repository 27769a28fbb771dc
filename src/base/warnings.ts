import { emitWarning } from './platform.js'
import { printableLines } from './printable.js'

/** Emits a process warning. docs/reference/errors.md lists the codes. */
export function warn(code: `TETRALOG_${string}`, message: string, detail?: string): void {
  emitWarning(printableLines(message), {
    type: 'TetralogWarning',
    code,
    ...(detail !== undefined && { detail: printableLines(detail) }),
  })
}

/** Subjects may come from clients, so their number is limited. */
const MAX_SUBJECTS = 100
/** The package's entry points are bundled separately, so they share what they have warned of through a global symbol. */
const WARNED = Symbol.for('tetralog.warned')

/** For warnings that appear once per process. Returns true only at the first call for a subject of a topic. */
export function isFirstWarning(topic: string, subject = ''): boolean {
  const shared = globalThis as { [WARNED]?: Map<string, Set<string>> }
  shared[WARNED] ??= new Map()
  const subjects = shared[WARNED].get(topic) ?? new Set()
  if (subjects.has(subject) || subjects.size >= MAX_SUBJECTS) return false
  shared[WARNED].set(topic, subjects.add(subject))
  return true
}

/** The method of a `Store` or a `Delivery` that tells adapters whether an error may quote decrypted data. */
export const DECRYPTS = Symbol.for('tetralog.decrypts')
