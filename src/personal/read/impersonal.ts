// Says what can be shown of an error that may quote personal data. Logs and plaintext records outlive an erasure, so
// they get only text that cannot have come from data: identifiers from source code, and members of fixed lists.

import { constants } from 'node:os'
import { ERROR_BRAND } from '../../core/errors/brand.js'
import { causesOf } from '../../core/errors/causes.js'
import { CodedError, type ErrorCode } from '../../core/errors/errors.js'

/** Consumers save a summary with each waiting key. */
const MAX_LENGTH = 600

/** Whether the messages of each code quote no entity, id, value, subject or path that a caller has passed. */
const HAS_PLAIN_MESSAGE: Readonly<Record<ErrorCode, boolean>> = {
  ERR_ABORTED: true,
  ERR_BUCKET: true,
  ERR_CALL_EXPIRED: true,
  ERR_CHECKPOINT_DIVERGED: true,
  ERR_CLOSED: true,
  ERR_CONDITION_FAILED: false,
  ERR_CONSUMER_RUNNING: false,
  ERR_CORRUPT: false,
  ERR_DISK_FULL: false,
  ERR_FORBIDDEN: false,
  ERR_FORMAT: false,
  ERR_HISTORY_HIDDEN: false,
  ERR_ID_CONFLICT: false,
  ERR_IMPORT: false,
  ERR_INTERNAL: false,
  ERR_INVALID_ARGUMENT: false,
  ERR_IO: false,
  ERR_JOURNAL: true,
  ERR_KEY: false,
  ERR_LIMIT_EXCEEDED: false,
  ERR_LOCKED: false,
  ERR_MISSING_FIELD: true,
  ERR_NOT_PARKED: false,
  ERR_OVERLOADED: true,
  ERR_PAYLOAD_DECODE: false,
  ERR_POISONED: false,
  ERR_POSITION_AHEAD: true,
  ERR_PROOF: false,
  ERR_READ_ONLY: false,
  ERR_STATE_LOST: false,
  ERR_SUPERSEDED: true,
  ERR_UNREACHABLE: true,
  ERR_UPCAST: false,
  ERR_WRONG_EXPECTED_VERSION: false,
}

/** A pattern would not do for these: a surname fits that of a system error, and a postcode that of an SQLSTATE. */
const NODE_CODES = `ABORT_ERR EAI_AGAIN EAI_FAIL EHOSTDOWN ENOTFOUND MODULE_NOT_FOUND
  CERT_HAS_EXPIRED CERT_NOT_YET_VALID DEPTH_ZERO_SELF_SIGNED_CERT SELF_SIGNED_CERT_IN_CHAIN
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY UNABLE_TO_VERIFY_LEAF_SIGNATURE
  ERR_ASSERTION ERR_HTTP2_GOAWAY_SESSION ERR_HTTP2_STREAM_ERROR ERR_INVALID_ARG_TYPE ERR_INVALID_ARG_VALUE
  ERR_INVALID_CHAR ERR_INVALID_STATE ERR_INVALID_URL ERR_MODULE_NOT_FOUND ERR_OUT_OF_RANGE ERR_SOCKET_CLOSED
  ERR_SOCKET_CONNECTION_TIMEOUT ERR_SQLITE_ERROR ERR_SSL_WRONG_VERSION_NUMBER ERR_STREAM_DESTROYED
  ERR_STREAM_PREMATURE_CLOSE ERR_STRING_TOO_LONG ERR_TLS_CERT_ALTNAME_INVALID ERR_TLS_HANDSHAKE_TIMEOUT
  UND_ERR_ABORTED UND_ERR_BODY_TIMEOUT UND_ERR_CONNECT_TIMEOUT UND_ERR_HEADERS_TIMEOUT UND_ERR_SOCKET`
const SQLITE_CODES = `SQLITE_BUSY SQLITE_CANTOPEN SQLITE_CONSTRAINT SQLITE_CONSTRAINT_CHECK SQLITE_CONSTRAINT_DATATYPE
  SQLITE_CONSTRAINT_FOREIGNKEY SQLITE_CONSTRAINT_NOTNULL SQLITE_CONSTRAINT_PRIMARYKEY SQLITE_CONSTRAINT_UNIQUE
  SQLITE_CORRUPT SQLITE_ERROR SQLITE_FULL SQLITE_IOERR SQLITE_LOCKED SQLITE_MISMATCH SQLITE_READONLY SQLITE_TOOBIG`
const SQLSTATES = `08000 08001 08003 08004 08006 08007 08P01 0A000 21000 22000 22001 22003 22004 22007 22008 22012
  22021 22023 22P02 22P05 23000 23001 23502 23503 23505 23514 23P01 25001 25006 25P02 25P03 28000 28P01 3D000 3F000
  40001 40003 40P01 42501 42601 42701 42702 42703 42704 42710 42803 42804 42883 42P01 42P02 42P07 42P10 42P18
  53000 53100 53200 53300 54000 55000 55006 55P03 57014 57P01 57P02 57P03 57P04 57P05 58030 P0001 XX000`

const isListed = (list: string, code: string): boolean => list.split(/\s+/).includes(code)

function codeOf({ code, name }: Record<string, unknown>): string | undefined {
  // A DOMException has these as its name.
  if (name === 'AbortError' || name === 'TimeoutError') return name
  if (typeof code !== 'string') return undefined
  if (isListed(SQLSTATES, code)) return `SQLSTATE ${code}`
  const isKnown =
    Object.hasOwn(HAS_PLAIN_MESSAGE, code) ||
    Object.hasOwn(constants.errno, code) ||
    isListed(NODE_CODES, code) ||
    isListed(SQLITE_CODES, code)
  return isKnown ? code : undefined
}

/** Returns the nearest class's name as its source code has it. A program can set the property `name` to anything. */
function classOf(error: object): string | undefined {
  if (error instanceof CodedError) return 'TetralogError'
  for (let own = Object.getPrototypeOf(error); own !== null; own = Object.getPrototypeOf(own)) {
    const made: unknown = Object.getOwnPropertyDescriptor(own, 'constructor')?.value
    const source = typeof made === 'function' ? Function.prototype.toString.call(made) : ''
    const [, name] = /^(?:class|function)\s+(?!extends\b)([\w$]+)/.exec(source) ?? []
    if (name !== undefined) return name
  }
  return undefined
}

function statusOf(error: Record<string, unknown>): string | undefined {
  const [response, ofAws] = [Object(error.response), Object(error.$metadata).httpStatusCode]
  const found = [error.status, error.statusCode, response.status, response.statusCode, ofAws].find(
    (one) => Number.isInteger(one) && one >= 100 && one <= 599,
  )
  return found && `HTTP status ${found}`
}

function plainMessageOf(error: object): string | undefined {
  if (!(error instanceof CodedError) || HAS_PLAIN_MESSAGE[error.code as ErrorCode] !== true)
    return undefined
  const original: unknown = Reflect.get(error, ERROR_BRAND)
  return typeof original === 'string' ? original : undefined
}

/** Describes an error and its causes in a sentence or more, without anything that could be personal. It never throws. */
export const impersonalSummary = (thrown: unknown): string =>
  summaryOf(thrown).slice(0, MAX_LENGTH).toWellFormed()

function summaryOf(thrown: unknown): string {
  const parts: string[] = []
  try {
    for (const error of causesOf(thrown)) {
      const fields = error as Record<string, unknown>
      const details = [codeOf(fields), statusOf(fields)].filter(Boolean).join(', ')
      parts.push(`${classOf(error) ?? 'Object'}${details && ` (${details})`}`)
      const message = plainMessageOf(error)
      if (message !== undefined)
        return `${parts.join(', caused by ')}: ${message.replace(/\.?$/, '.')}`
    }
  } catch {
    // A getter or a proxy has thrown.
  }
  return `${parts.join(', caused by ') || 'A value that is not an error'}.`
}

/** Takes the place of an error's message in a warning. */
export const withheld = (error: unknown): string =>
  `${impersonalSummary(error)} Any other text is withheld, because it may quote personal data.`
