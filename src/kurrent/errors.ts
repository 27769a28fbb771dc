// Errors in the form that KurrentDB's clients recognise. The Node.js clients look at the trailers, and the Python client at the
// wording of the message, so take care when you reword one.
import { TetralogError, withArgumentNamed } from '../core/errors/errors.js'
import { NotUtf8 } from '../server/grpc/protobuf.js'
import { escaped, GrpcError, grpcErrorOf } from '../server/grpc/status.js'

export const invalid = (message: string): GrpcError => new GrpcError('INVALID_ARGUMENT', message)

export const streamDeleted = (stream: string): GrpcError =>
  new GrpcError('FAILED_PRECONDITION', `Event stream '${stream}' is deleted.`, {
    exception: 'stream-deleted',
    'stream-name': escaped(stream),
  })

export const accessDenied = (message: string): GrpcError =>
  new GrpcError('PERMISSION_DENIED', message, { exception: 'access-denied' })

/** An append, or its event at `index`, is over a limit. */
export class AppendTooLarge extends GrpcError {
  readonly size: number
  readonly limit: number
  readonly index: number | undefined

  constructor(message: string, size: number, limit: number, index?: number) {
    super('INVALID_ARGUMENT', message, {
      exception: 'maximum-append-size-exceeded',
      'maximum-append-size': String(limit),
    })
    this.size = size
    this.limit = limit
    this.index = index
  }
}

const FIELDS: Readonly<Record<string, string>> = {
  entity: 'stream name',
  fact: 'type',
  payload: 'data',
  contentType: 'content type',
}

/** Returns the message of an error about an append, for people who do not know the store's names of fields. */
export function inKurrentTerms(
  error: TetralogError,
  nameOf = (index: number): string => `event ${index + 1} of the append`,
): string {
  return withArgumentNamed(error, (argument) => {
    if (argument === 'events' || argument === 'event') return 'The append'
    const [, index, field, path] = /^events\[(\d+)\](?:\.(\w+)\.?(.*))?$/s.exec(argument) ?? []
    if (index === undefined) return argument
    const event = nameOf(Number(index))
    if (field === undefined) return `The content of ${event}`
    return `${path ? `The member '${path}' in the` : 'The'} ${FIELDS[field] ?? field} of ${event}`
  })
}

export function kurrentErrorOf(error: unknown): GrpcError {
  // Clients treat INTERNAL as a node failure, and would retry.
  if (error instanceof NotUtf8) return invalid(error.message)
  const usual = grpcErrorOf(error)
  if (!(error instanceof TetralogError)) return usual
  if (usual.status === 'PERMISSION_DENIED') return accessDenied(usual.message)
  if (error.code === 'ERR_DISK_FULL')
    return new GrpcError('UNAVAILABLE', usual.message, usual.details)
  if (error.code !== 'ERR_LIMIT_EXCEEDED' && error.code !== 'ERR_INVALID_ARGUMENT') return usual
  const message = inKurrentTerms(error)
  const size = /^events?(?:\[(\d+)\])?(?:\.payload|\.metadata)?$/.exec(error.argument)
  if (error.code !== 'ERR_LIMIT_EXCEEDED' || size === null)
    return new GrpcError(usual.status, message, usual.details)
  return new AppendTooLarge(
    message,
    error.actual,
    error.limit,
    size[1] === undefined ? undefined : Number(size[1]),
  )
}
