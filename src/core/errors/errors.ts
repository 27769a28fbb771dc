// Creates the package's errors, and converts the engine's errors into them. Messages that several modules need are kept
// here, so that each situation is described in one way. A message says what happened and what to do about it.

import process from 'node:process'
import { inspect } from 'node:util'
import { isNativeError } from 'node:util/types'
import type {
  BucketReason,
  Damage,
  KeyReason,
  PayloadIssue,
  UnreadableState,
} from '../../types/index.js'
import { parseJson } from '../loop/platform.js'
import {
  CodedError,
  coded,
  type ErrorCode,
  type ErrorDetails,
  type ErrorFields,
  type TetralogError,
} from './coded-error.js'

export * from './coded-error.js'

/**
 * Returns an error's message with another name for its argument, for callers who know it by that name. Such a message
 * begins with the field `argument`. Any other message is returned as it is.
 */
export function withArgumentNamed(
  error: { readonly message: string; readonly argument?: string },
  nameOf: (argument: string) => string,
): string {
  const { message, argument } = error
  if (argument === undefined || !message.startsWith(argument)) return message
  return nameOf(argument) + message.slice(argument.length)
}

/** A payload does not match the schema of its fact. `argument` is the path of the first issue. */
export function payloadRefused(
  argument: string,
  fact: string,
  issues: readonly PayloadIssue[],
): TetralogError {
  const [first, ...others] = issues
  const reason = (first?.message ?? 'it is refused').replace(/\.$/, '')
  const more = others.length > 0 ? `, and ${others.length} more in error.issues` : ''
  return coded(
    'ERR_INVALID_ARGUMENT',
    `${argument} does not fit the schema of '${fact}': ${reason}${more}.`,
    { argument, suggestion: undefined, issues },
  )
}

export function limitExceeded(
  argument: string,
  what: string,
  limit: number,
  actual: number,
): TetralogError {
  return coded(
    'ERR_LIMIT_EXCEEDED',
    `${argument} has ${actual} ${what}, over the limit of ${limit} ${what}${limitAdvice(argument, actual)}`,
    { argument, limit, actual },
  )
}

/** The largest `maxPayloadBytes`. */
export const PAYLOAD_MAX_BYTES = 48 * 1024 * 1024

/** Returns advice for staying within a limit, or '' if there is none. */
function limitAdvice(argument: string, actual: number): string {
  if (argument === 'events') return ': append them in several parts'
  if (argument === 'correlation') return ': read them with a query on their metadata'
  if (!argument.endsWith('.payload')) return ''
  return actual > PAYLOAD_MAX_BYTES
    ? ': no payload can have more than 48 MiB, so store it in parts, or elsewhere'
    : ': open the store with a larger maxPayloadBytes (up to 48 MiB), or serve it with --max-payload-bytes'
}

export function payloadDecode(
  position: number,
  contentType: string,
  problem: string,
  cause?: unknown,
): TetralogError {
  return coded(
    'ERR_PAYLOAD_DECODE',
    `The payload of the event at position ${position} (${contentType}) ${problem}. event.bytes() returns it as it is stored.`,
    { position, contentType },
    cause === undefined ? undefined : { cause },
  )
}

/** Wraps an error that `upcast` threw. A decoding error already names the event, and is returned unchanged. */
export function upcastFailed(
  { position, entity, version }: Readonly<ErrorDetails['ERR_UPCAST']>,
  cause: unknown,
): TetralogError {
  if (cause instanceof CodedError && cause.code === 'ERR_PAYLOAD_DECODE') {
    return cause as unknown as TetralogError
  }
  const reason = isNativeError(cause) ? cause.message : inspect(cause, { depth: 0 })
  return coded(
    'ERR_UPCAST',
    `upcast() threw for the event at position ${position}, version ${version} of '${entity}': ${reason}`,
    { position, entity, version },
    { cause },
  )
}

/** The message has no entity and no value, so it may be logged. `member` is the top-level key of the field's path. */
export function missingField(
  { position, fact }: { readonly position: number; readonly fact: string },
  field: string,
  member: PropertyKey | undefined,
  isTopLevel: boolean,
): TetralogError {
  const quoted = (name: string): string => inspect(name, { breakLength: Number.POSITIVE_INFINITY })
  const keyOf = (name: string): string => (/^[A-Za-z_$][\w$]*$/.test(name) ? name : quoted(name))
  let [writes, result, rename] = ["'all'", '…', '']
  if (typeof member === 'string') {
    writes = `{ ${keyOf(fact)}: [${quoted(member)}] }`
    result = `{ ...Object(payload), ${keyOf(member)}: … }`
    if (isTopLevel) {
      result = `{ ${keyOf(member)}: …, ...Object(payload) }`
      rename = `, or for a rename formerly: { ${keyOf(fact)}: { ${keyOf(member)}: 'FORMER_NAME' } }`
    }
  }
  const upcast = `upcast: { writes: ${writes}, apply: ({ fact, payload }) => fact === ${quoted(fact)} ? ${result} : undefined }`
  return coded(
    'ERR_MISSING_FIELD',
    `The '${fact}' event at position ${position} lacks ${field}, which its schema requires, or fills in for new events only. If an earlier release wrote it, supply the field in upcast: write ${upcast}${rename}. If a later one did, deploy that release here. If the field may be absent or undefined, make it optional in the schema.`,
    { position, fact, field },
  )
}

/** A schema has thrown for a stored event. The `cause` may quote the payload, so the message does not repeat it. */
export function uncheckedFields(
  { position, fact }: { readonly position: number; readonly fact: string },
  cause: unknown,
): TetralogError {
  return coded(
    'ERR_MISSING_FIELD',
    `The '${fact}' event at position ${position} may lack a field, because its schema threw instead of reporting issues. Let the schema's checks and transforms report an issue for a value that they cannot handle, including undefined.`,
    { position, fact, field: 'payload' },
    cause === undefined ? undefined : { cause },
  )
}

/** An imported file or stream has a mistake. A `column` of 0 means that `line` counts events, not lines. */
export function importRefused(
  path: string | undefined,
  { line, column, message }: { line: number; column: number; message: string },
  isFirst: boolean,
): TetralogError {
  const location =
    column === 0 ? `Event ${line}` : `${path ?? 'The stream'}, line ${line}, column ${column}`
  return coded(
    'ERR_IMPORT',
    `${location}: ${message}. ${isFirst ? 'Correct' : 'The events before it are stored: correct'} it, and import again.`,
    { path, line, column },
  )
}

/** Converts an error of node:fs. Other errors are returned unchanged. */
export function fromSystem(path: string, error: unknown): unknown {
  const { code, syscall, message } = error as NodeJS.ErrnoException
  if (typeof code !== 'string' || syscall === undefined) return error
  if (code === 'ENOSPC' || code === 'EDQUOT' || code === 'EFBIG') {
    const problem = `No space is left for ${path}: make room and try again.`
    return new CodedError({ code: 'ERR_DISK_FULL', message: problem, retryable: true }, { path })
  }
  const retryable = TRANSIENT_CODES.includes(code)
  return new CodedError(
    { code: 'ERR_IO', message: `${path}: ${message}.`, retryable },
    { path, errno: code },
  )
}

/** System errors that may be temporary. The engine treats the same ones as retryable. */
const TRANSIENT_CODES = [
  'EACCES',
  'EBUSY',
  'EMFILE',
  'ENFILE',
  'ENOENT',
  'EPERM',
  'EROFS',
  'ETXTBSY',
]

/** An event of a self-contained batch was asked for its previous link, which damage has made unreadable. */
export function previousLinkLost(position: number): TetralogError {
  const message = `The event before the one at position ${position} is damaged, so its link cannot be read: run store.verify() to locate the damage.`
  return coded('ERR_CORRUPT', message, { damage: [] })
}

export function forbidden(
  call: string,
  needed: ErrorDetails['ERR_FORBIDDEN']['needed'],
  has: string | undefined,
): TetralogError {
  const given = has === undefined ? 'no known token was sent' : `the caller has '${has}'`
  const message = `${call} needs the permission '${needed}', but ${given}: use a token that has it.`
  return coded('ERR_FORBIDDEN', message, { needed })
}

export function forbiddenIfLimited(
  call: string,
  needed: ErrorDetails['ERR_FORBIDDEN']['needed'],
): TetralogError {
  const message = `${call} is not allowed with a token that is limited to entities or scopes: use one without limits.`
  return coded('ERR_FORBIDDEN', message, { needed })
}

/** Creates an ERR_OVERLOADED. `problem` is the whole message: which limit was reached, and what to do. */
export function overloaded(problem: string, pendingBytes = 0): TetralogError {
  const fields = { code: 'ERR_OVERLOADED', message: problem, retryable: true }
  return new CodedError(fields, { pendingBytes }) as unknown as TetralogError
}

export function keyError(reason: KeyReason, message: string, subject?: string): TetralogError {
  return coded('ERR_KEY', message, { reason, ...(subject !== undefined && { subject }) })
}

export function bucketError(reason: BucketReason, message: string): TetralogError<'ERR_BUCKET'> {
  const retryable = reason === 'unreachable' || reason === 'locked'
  const fields = { code: 'ERR_BUCKET', message, retryable }
  return new CodedError(fields, { reason }) as unknown as TetralogError<'ERR_BUCKET'>
}

/** Returns the reason of an ERR_BUCKET, whether it is an Error or plain data from RPC. */
export function bucketReason(error: unknown): BucketReason | undefined {
  const { code, reason } = (error ?? {}) as { code?: unknown; reason?: BucketReason }
  return code === 'ERR_BUCKET' ? reason : undefined
}

/** Whether a read of cold events failed for a reason that is temporary, or that an operator can fix without a restart. */
export function isBucketUnavailable(error: unknown): boolean {
  return bucketReason(error) === 'unreachable' || bucketReason(error) === 'refused'
}

/** Whether a bucket belongs to another writer or history. */
export const isBucketConflict = (error: unknown): boolean =>
  bucketReason(error) === 'locked' || bucketReason(error) === 'diverged'

export function closed(): TetralogError {
  return coded('ERR_CLOSED', 'The store is closed: open it again to continue.', {})
}

/** This process tried to reopen a store before its close() had finished. */
export function stillClosing(path: string): TetralogError {
  const message = `The store at ${path} is still being closed in this process: await its close() before you open it again.`
  const error = { code: 'ERR_LOCKED', message, retryable: true } as const
  return new CodedError(error, { path, pid: process.pid }) as unknown as TetralogError
}

export function appendAborted(reason: unknown, written: false | 'unknown'): TetralogError {
  const message =
    written === false
      ? 'The append was aborted before it was sent, and is not stored.'
      : 'The append was aborted after it was sent, and may be stored: repeat it with the same ids.'
  const fields = { code: 'ERR_ABORTED', message, written, retryable: true }
  return new CodedError(fields, {}, { cause: reason }) as unknown as TetralogError
}

export function declarationChanged(): TetralogError {
  const message =
    'Another program renamed a field of the filter, or made it searchable, while the call ran. Nothing was written: make the call again.'
  const fields = { code: 'ERR_ABORTED', message, written: false, retryable: true }
  return new CodedError(fields, {}) as unknown as TetralogError
}

/** A retried call is too old to be deduplicated. The time of a new call must be after `horizon`. */
export function callExpired(horizon: number | undefined): TetralogError {
  const message =
    'The call was retried for so long that the writer cannot tell whether it took effect, so it was not run again: read the store to find out.'
  return coded('ERR_CALL_EXPIRED', message, { horizon })
}

export const mayBeWritten = (error: unknown): boolean =>
  error instanceof CodedError && error.written !== false

export function readOnly(): TetralogError {
  return coded(
    'ERR_READ_ONLY',
    'The store is read-only, and a consumer has to save its progress: open it for writing.',
    {},
  )
}

/** A state cannot be loaded, because retention has hidden some of its events. */
export function historyHidden(entity: string, version: number): TetralogError {
  const whose = entity === '' ? 'an entity whose name was purged' : `'${entity}'`
  return coded(
    'ERR_HISTORY_HIDDEN',
    `A retention rule has hidden events of ${whose} up to version ${version}, and no snapshot of the fold contains them: use partial: true to load the state from the remaining events.`,
    { entity, version },
  )
}

/** A query's state needs expired events. They are not `isCertain` to match it if they have been purged. */
export function queryHistoryHidden(isCertain: boolean): TetralogError {
  const message = isCertain
    ? 'Events that the fold needs have expired: pass partial: true to make the state from the remaining events.'
    : "Expired events that the fold may need were purged, and little but their facts can still rule them out. List the fold's facts, or name them in each filter. If it does need those events, pass partial: true to make the state from the remaining ones."
  return coded('ERR_HISTORY_HIDDEN', message, { entity: '', version: -1 })
}

/** The only record of expired events is a state that another runtime has saved. */
export function stateUnreadable(
  state: UnreadableState,
  entity: string,
  version: number,
  advice = 'run the program with that runtime. To start over without those events, use another name and partial: true',
): TetralogError {
  const of = state.entity === undefined ? '' : ` of '${state.entity}'`
  return coded(
    'ERR_HISTORY_HIDDEN',
    `The saved state '${state.name}'${of} may be the only record of expired events, and ${state.runtime} has saved it in a format that this runtime cannot read: ${advice}.`,
    { entity, version, unreadableStates: [state] },
  )
}

/** A state needs an event that was lost to damage. `entity` is '' if it is unknown. */
export function historyLost(entity: string, version: number, position: number): TetralogError {
  const which = entity === '' ? '' : `, version ${version} of '${entity}',`
  return coded(
    'ERR_HISTORY_HIDDEN',
    `The event at position ${position}${which} was lost to damage, and no snapshot of the fold contains it: restore a backup, or use partial: true to load the state from the remaining events.`,
    { entity, version },
  )
}

/** A projection needs hidden events, and has no usable saved state that covers them. */
export function projectionHistoryHidden(
  name: string,
  entity: string,
  version: number,
): TetralogError {
  const which = entity === '' ? 'events' : `events, such as version ${version} of '${entity}',`
  return coded(
    'ERR_HISTORY_HIDDEN',
    `Retention rules have hidden ${which} that the projection '${name}' needs, and it has no usable saved state that contains them: add an upgrade to the fold if its revision was raised, undo a deletion, or start over with partial: true.`,
    { entity, version },
  )
}

/** A value may have been lost together with the state log. */
export function stateLost(name: string): TetralogError {
  const message = `the stored value of '${name}' may be lost, because the state log is missing, damaged or newer than the log: set the value again, or remove it`
  return new CodedError(
    { code: 'ERR_STATE_LOST', message, written: false, retryable: false },
    { lost: name },
  ) as unknown as TetralogError
}

export function hasCode(error: unknown, code: ErrorCode): boolean {
  return (error as { code?: unknown } | undefined)?.code === code
}

/** Whether a call failed because the writer, the server or the journal did not respond. */
export function isWriterUnavailable(error: unknown): boolean {
  const isJournal = hasCode(error, 'ERR_JOURNAL') && (error as CodedError).retryable
  return isJournal || isUnreachable(error)
}

/** Whether a call failed because the server, or the writer of a shared directory, did not respond. */
export function isUnreachable(error: unknown): boolean {
  return hasCode(error, 'ERR_UNREACHABLE') || hasCode(error, 'ERR_LOCKED')
}

/** Whether the engine rejected a command because another node changed its precondition. Programs never see this error. */
export function isOutdatedDecision(error: unknown): boolean {
  return (error as { code?: unknown } | undefined)?.code === 'ERR_OUTDATED'
}

/**
 * Whether the engine refused an append, because it was flagged so or its guard does not hold. Programs never see this
 * error.
 */
export function isRefused(error: unknown): boolean {
  return (error as { code?: unknown } | undefined)?.code === 'ERR_REFUSED'
}

/** Whether the engine has refused an append only because the declaration of personal data has changed. */
export function isDeclarationChanged(error: unknown): boolean {
  return isRefused(error) && (error as { reason?: unknown }).reason === 'declaration'
}

export function isStateLost(error: unknown): boolean {
  return hasCode(error, 'ERR_STATE_LOST')
}

/** The equivalent of `historyHidden()` for Emmett's `aggregateStream()`, whose stream positions are versions plus one. */
export function streamHistoryHidden(entity: string, version: number, cause: Error): TetralogError {
  return coded(
    'ERR_HISTORY_HIDDEN',
    `Events of the stream '${entity}' up to position ${version + 1} have expired or were lost. If states do not need them, list the event types that they do need, as in emmettStore(store, { facts: ['Opened', 'Closed'] }). To compute states from the remaining events, use emmettStore(store, { partial: true }), or pass read: { from: ${version + 2}n }.`,
    { entity, version },
    { cause },
  )
}

/** A snapshot cannot be deleted, because it covers events that retention has hidden. */
export function snapshotNeeded(entity: string, version: number, name: string): TetralogError {
  return coded(
    'ERR_HISTORY_HIDDEN',
    `The snapshot '${name}' of '${entity}' contains events up to version ${version} that a retention rule has hidden, so it cannot be rebuilt: delete the entity first, with store.delete().`,
    { entity, version },
  )
}

/** `pid` identifies the process that runs the consumer, if it is on this machine. */
export function consumerRunning(
  name: string,
  pid: number | undefined,
  location: 'here' | 'elsewhere' | 'node',
): TetralogError {
  const where =
    location === 'elsewhere' && pid !== undefined
      ? `process ${pid}`
      : { here: 'this process', elsewhere: 'another process', node: 'a process of another node' }[
          location
        ]
  return coded(
    'ERR_CONSUMER_RUNNING',
    `The consumer '${name}' is running in ${where}: close it first, or use another name.`,
    { consumer: name, pid },
  )
}

/** `next` is the position of the key's oldest unfinished event, and `head` that of the log's last event. */
export function notParked(
  consumer: string,
  position: number,
  { next, head }: { next: number; head: number },
): TetralogError {
  const reason = next <= position && position <= head ? 'unfinished' : 'finished'
  const why =
    position > head
      ? `The log ends at position ${head}`
      : reason === 'finished'
        ? 'It has already been skipped, handled or deleted, or it was never parked under this key'
        : next === position
          ? 'It is being retried, or is waiting for its turn'
          : `This key is still at position ${next}, and its later events wait for their turn`
  return coded(
    'ERR_NOT_PARKED',
    `The event at position ${position} is not parked in the consumer '${consumer}'. ${why}. List the dead letters again.`,
    { consumer, position, reason },
  )
}

export function definitionInUse(name: string): TetralogError {
  return coded(
    'ERR_CONSUMER_RUNNING',
    `The consumer '${name}' has workers that run with another filter, order or due, and they would lose events if it changed. Pass the same ones, use another name, or close the workers first.`,
    { consumer: name, pid: undefined },
  )
}

export function consumerClosed(name: string): TetralogError {
  return coded('ERR_CLOSED', `The consumer '${name}' is closed: start it again to continue.`, {})
}

export function leaseLost(consumer: string, position: number): TetralogError {
  return coded(
    'ERR_CONSUMER_RUNNING',
    `This worker of '${consumer}' lost its lease on the event at position ${position}, which another worker may be handling now. If handlers block the event loop, raise leaseMs.`,
    { consumer, pid: undefined },
  )
}

export function subscriptionClosed(): TetralogError {
  return coded('ERR_CLOSED', 'The subscription is closed: subscribe again to continue.', {})
}

export function projectionClosed(): TetralogError {
  return coded('ERR_CLOSED', 'The projection is closed: project again to continue.', {})
}

interface NativeDetails extends ErrorFields {
  readonly remedy?: string
  [field: string]: unknown
}

function parseNative(text: string): NativeDetails | undefined {
  if (!text.startsWith('{')) return undefined
  try {
    const value: unknown = parseJson(text)
    const code = (value as { code?: unknown } | null)?.code
    return typeof code === 'string' ? (value as NativeDetails) : undefined
  } catch {
    return undefined
  }
}

/** Fields that are always present on these errors, and are `undefined` if the engine omits them. */
const OPTIONAL_FIELDS: Readonly<Record<string, string>> = {
  ERR_WRONG_EXPECTED_VERSION: 'index',
  ERR_INVALID_ARGUMENT: 'suggestion',
  ERR_POSITION_AHEAD: 'index',
  ERR_LOCKED: 'pid',
  ERR_JOURNAL: 'item',
  ERR_CONSUMER_RUNNING: 'pid',
}

/** The engine names a remedy without knowing the JavaScript API. This table turns it into advice. */
const REMEDIES: Readonly<Record<string, string>> = {
  OpenForWriting: 'open it without readOnly',
  FindOrCreate:
    'check the path: a store is created only without readOnly and without create: false',
  ShareOrRead:
    'share that Store, or open another one with readOnly. If a framework or a hot reload runs this code twice, open it once with await (globalThis.opening ??= Store.open(…))',
  WaitOrRead:
    'close it there, wait with lockTimeoutMs, or open it with readOnly, or everywhere with shared',
  ReadOrUpgrade: 'open the store with readOnly, or with that version',
  AllowNetwork: 'use a local disk, or allow it with networkFileSystem',
  JoinOrLeave:
    "open it with its journal or with readOnly, or make it an ordinary store with 'tetralog journal leave'",
  Repair: 'Store.repair() writes it again from the segments',
}

function fromDetails(native: NativeDetails): TetralogError {
  if (native.code === 'ERR_CORRUPT') for (const listener of onCorruption) listener()
  const { code, message, written, retryable, remedy, ...fields } = native
  const optional = OPTIONAL_FIELDS[code]
  if (optional !== undefined) fields[optional] ??= undefined
  if (Array.isArray(fields.damage)) fields.damage = fields.damage.map(toDamage)
  const advice =
    code === 'ERR_LIMIT_EXCEEDED'
      ? limitAdvice(fields.argument as string, fields.actual as number)
      : remedy === undefined
        ? ''
        : `; ${REMEDIES[remedy]}`
  const outcome = { code, message: message + advice, written, retryable }
  return new CodedError(outcome, fields) as unknown as TetralogError
}

/** Creates an error from the JSON in an append's outcome. */
export function fromNativeText(text: string): Error {
  const native = parseNative(text)
  return native === undefined ? new Error(text) : fromDetails(native)
}

/** Listeners that are called whenever an engine of this thread has met damage. */
export const onCorruption = new Set<() => void>()

/** Converts an error of the engine into a TetralogError. Other errors are returned unchanged. */
export function fromNative(error: unknown): unknown {
  if (!isNativeError(error) || error instanceof CodedError) return error
  const native = parseNative(error.message)
  if (native !== undefined) return fromDetails(native)
  return (error as { code?: unknown }).code === PANIC_CODE ? panicked(error) : error
}

/** The code of the error that napi throws when a call panics. The engine's own errors have JSON as their message. */
const PANIC_CODE = 'GenericFailure'

function panicked(cause: Error): unknown {
  const message = `The engine stopped unexpectedly (${cause.message}): open the store again.`
  return new CodedError({ code: 'ERR_POISONED', message, written: 'unknown' }, {}, { cause })
}

/** Returns a frozen copy of the engine's damage report, without its empty fields. */
export function toDamage(raw: Damage): Damage {
  const { file, segment, offset, length, reason, positions, entities, tampered } = raw
  const names = Object.freeze([...(entities ?? [])])
  const location = file === undefined ? { segment } : { file, segment }
  const base = {
    ...location,
    offset,
    length,
    reason,
    entities: names,
    ...(tampered && { tampered }),
  }
  return Object.freeze(positions == null ? base : { ...base, positions: Object.freeze(positions) })
}
