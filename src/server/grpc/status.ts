// gRPC's status codes, and how the store's errors map to them.

import { type ErrorCode, TetralogError } from '../../core/errors/errors.js'
import { warn } from '../../core/health/warnings.js'

export const STATUS = {
  OK: 0,
  CANCELLED: 1,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const

export type StatusName = keyof typeof STATUS

/** An error that ends a call, and is sent to the caller unchanged. */
export class GrpcError extends Error {
  readonly status: StatusName
  /** Further trailers. */
  readonly details: Readonly<Record<string, string>>

  constructor(status: StatusName, message: string, details: Record<string, string> = {}) {
    super(message)
    this.details = details
    this.status = status
  }
}

/**
 * Clients reload and retry their decision after FAILED_PRECONDITION, so only a version conflict maps to it. Unlisted codes
 * become INTERNAL.
 */
const STATUS_BY_CODE: Readonly<Partial<Record<ErrorCode, StatusName>>> = {
  ERR_WRONG_EXPECTED_VERSION: 'FAILED_PRECONDITION',
  ERR_ID_CONFLICT: 'INVALID_ARGUMENT',
  ERR_INVALID_ARGUMENT: 'INVALID_ARGUMENT',
  ERR_LIMIT_EXCEEDED: 'INVALID_ARGUMENT',
  ERR_FORBIDDEN: 'PERMISSION_DENIED',
  ERR_READ_ONLY: 'PERMISSION_DENIED',
  ERR_BUCKET: 'UNAVAILABLE',
  ERR_CLOSED: 'UNAVAILABLE',
  ERR_JOURNAL: 'UNAVAILABLE',
  ERR_LOCKED: 'UNAVAILABLE',
  ERR_OVERLOADED: 'UNAVAILABLE',
  ERR_POISONED: 'UNAVAILABLE',
  ERR_UNREACHABLE: 'UNAVAILABLE',
  ERR_DISK_FULL: 'RESOURCE_EXHAUSTED',
  ERR_CORRUPT: 'DATA_LOSS',
}

export function grpcErrorOf(error: unknown): GrpcError {
  if (error instanceof GrpcError) return error
  if (error instanceof TetralogError) {
    const hasReason = error.code === 'ERR_JOURNAL' || error.code === 'ERR_BUCKET'
    const details = {
      ...(hasReason && { 'tetralog-reason': error.reason }),
      'tetralog-written': String(error.written),
    }
    return new GrpcError(
      STATUS_BY_CODE[error.code] ?? 'INTERNAL',
      `${error.code}: ${error.message}`,
      details,
    )
  }
  warn(
    'TETRALOG_BUG',
    `A gRPC call failed: ${error instanceof Error ? error.stack : String(error)}`,
  )
  return new GrpcError(
    'INTERNAL',
    'The server failed unexpectedly: see its warnings for the cause.',
  )
}

export function cutOff(): GrpcError {
  return new GrpcError(
    'UNAVAILABLE',
    'This node does not follow its journal: subscribe at another one.',
  )
}

export function stopping(): GrpcError {
  return new GrpcError('UNAVAILABLE', 'The server is stopping: call again after a pause.')
}

/** Clients accept 8 KiB of trailers, and an escaped byte takes three characters. */
export const MESSAGE_BYTES = 1024

/** Truncates and percent-encodes a text for use in a trailer. */
export function escaped(text: string): string {
  return Buffer.from(text)
    .toString('latin1', 0, MESSAGE_BYTES)
    .replace(
      /[^ -$&-~]|^ | $/g,
      (byte) => `%${Buffer.from(byte, 'latin1').toString('hex').toUpperCase()}`,
    )
}

/** Returns the trailers of a refusal. Its message is escaped, because it may quote the caller. */
export function trailersOf({ status, message, details }: GrpcError): Record<string, string> {
  return { 'grpc-status': String(STATUS[status]), 'grpc-message': escaped(message), ...details }
}
