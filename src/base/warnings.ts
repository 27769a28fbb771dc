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

/** The subjects that have been warned of, by topic. */
type Warned = Map<string, Set<string>>

/** Subjects may come from clients, so their number is limited. */
const MAX_SUBJECTS = 100
/** The package's entry points are bundled separately, so they share what they have warned of through a global symbol. */
const WARNED = Symbol.for('tetralog.warned')
const warnedByOwner = new WeakMap<object, Warned>()

function addSubject(warned: Warned, topic: string, subject: string): boolean {
  const subjects = warned.get(topic) ?? new Set()
  if (subjects.has(subject) || subjects.size >= MAX_SUBJECTS) return false
  warned.set(topic, subjects.add(subject))
  return true
}

/** For warnings that appear once per process. Returns true only at the first call for a subject of a topic. */
export function isFirstWarning(topic: string, subject = ''): boolean {
  const shared = globalThis as { [WARNED]?: Warned }
  shared[WARNED] ??= new Map()
  return addSubject(shared[WARNED], topic, subject)
}

/** Like `isFirstWarning()`, for warnings that appear once per object, such as a store or a consumer. */
export function isFirstWarningOf(owner: object, topic: string, subject = ''): boolean {
  const warned: Warned = warnedByOwner.get(owner) ?? new Map()
  warnedByOwner.set(owner, warned)
  return addSubject(warned, topic, subject)
}

/** Whether an object has warned of a topic, so that it can skip a costly check. */
export const hasWarned = (owner: object, topic: string): boolean =>
  warnedByOwner.get(owner)?.has(topic) === true

/** Lets an object warn again, because its trouble has ended. */
export function forgetWarnings(owner: object): void {
  warnedByOwner.delete(owner)
}

/** The method of a `Store` or a `Delivery` that tells adapters whether an error may quote decrypted data. */
export const DECRYPTS = Symbol.for('tetralog.decrypts')
