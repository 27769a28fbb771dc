// Parses S3's XML responses: listings and errors.
import { STATUS_CODES } from 'node:http'
import type { HttpResponse } from './http.js'
import { Refusal } from './retries.js'

const ENTITIES: Readonly<Record<string, string>> = {
  amp: '&',
  lt: '<',
  gt: '>',
  quot: '"',
  apos: "'",
}

const unescaped = (text: string): string =>
  text.replace(/&(?:#x([\da-f]+)|#(\d+)|(\w+));/gi, (whole, hex, decimal, name) => {
    if (name !== undefined) return ENTITIES[name] ?? whole
    const point = hex === undefined ? Number(decimal) : Number.parseInt(hex, 16)
    return point <= 0x10ffff ? String.fromCodePoint(point) : whole
  })

/**
 * Returns the text of all elements with this name. The elements that are read here never have attributes or children.
 */
const textsOf = (xml: string, name: string): string[] =>
  Array.from(xml.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g')), ([, text = '']) =>
    unescaped(text),
  )

export const NOT_S3 = 'check that the endpoint is the S3 API of the server, without the bucket'

export interface ListPage {
  readonly keys: readonly string[]
  readonly isTruncated: boolean
  /** The token for the next page, if the server gives one. */
  readonly next: string | undefined
}

export function listPageOf({ body }: HttpResponse): ListPage {
  const xml = body.toString()
  if (!xml.includes('<ListBucketResult'))
    throw new Refusal(`the response is not a listing: ${NOT_S3}`)
  if (!xml.includes('</ListBucketResult>')) throw new Error('the listing was cut off')
  const keys = textsOf(xml, 'Key')
  // Never skip an entry silently, because it could be another writer's lease.
  if (keys.length !== xml.split('</Contents>').length - 1) {
    throw new Refusal(`the listing has entries without a readable key: ${NOT_S3}`)
  }
  const isTruncated = textsOf(xml, 'IsTruncated')[0]?.trim() === 'true'
  return { keys, isTruncated, next: textsOf(xml, 'NextContinuationToken')[0] }
}

/** Returns S3's code for an error, such as 'NoSuchKey', or an empty string. */
export const errorCodeOf = ({ status, body }: HttpResponse): string =>
  status < 300 ? '' : (textsOf(body.toString(), 'Code')[0] ?? '')

const CREDENTIAL_CODES = [
  ...['InvalidAccessKeyId', 'SignatureDoesNotMatch'],
  ...['ExpiredToken', 'InvalidToken', 'TokenRefreshRequired'],
]
/** Transient errors with a status below 500, which the network or a concurrent request causes. */
const TRANSIENT_CODES = [
  ...['RequestTimeout', 'IncompleteBody', 'BadDigest', 'XAmzContentSHA256Mismatch'],
  ...['SlowDown', 'OperationAborted'],
]

export const isAboutCredentials = (response: HttpResponse): boolean =>
  response.status === 401 || CREDENTIAL_CODES.includes(errorCodeOf(response))

const isFull = (response: HttpResponse): boolean =>
  response.status === 507 || /Quota|StorageFull/.test(errorCodeOf(response))

function isTransient(response: HttpResponse): boolean {
  const { status } = response
  if (isFull(response) || status === 501) return false
  if (status >= 500 || status === 408 || status === 429) return true
  return TRANSIENT_CODES.includes(errorCodeOf(response))
}

export interface FailedRequest {
  readonly region: string
  /** The IAM action that the request needs. */
  readonly permission: string
  /** Whether the bucket is named in the path below a custom endpoint. */
  readonly isPathStyle: boolean
  readonly secrets: readonly (string | undefined)[]
}

/** Converts a failed response to an error, which is a `Refusal` unless a retry may help. */
export function failureOf(response: HttpResponse, request: FailedRequest): Error {
  const { status, body } = response
  const quote = (text: string): string => withoutSecrets(text, request.secrets)
  const code = quote(errorCodeOf(response)) || (STATUS_CODES[status] ?? '')
  const message = quote(textsOf(body.toString(), 'Message')[0] ?? '')
  const problem = `the server answered ${status} ${code}${message && ` (${message})`}`
  if (isTransient(response)) return new Error(problem)
  return new Refusal(`${problem}: ${adviceFor(response, request)}`)
}

const VIRTUAL =
  'add addressing=virtual to the URL for a server that needs the bucket in the host name'

const MAX_QUOTED = 400

/** Removes secrets from a server's message. Servers may echo a rejected request's token, signature or signed text. */
function withoutSecrets(text: string, secrets: FailedRequest['secrets']): string {
  let [safe = ''] = text.split(/canonical.?(?:request|string)|string.?to.?sign|AWS4-HMAC/i, 1)
  for (const secret of secrets) {
    if (secret) safe = safe.replaceAll(secret, '…').replaceAll(encodeURIComponent(secret), '…')
  }
  return safe
    .replace(/[\da-f]{64}/gi, '…')
    .slice(0, MAX_QUOTED)
    .trim()
    .replace(/\.$/, '')
}

function adviceFor(
  response: HttpResponse,
  { region, permission, isPathStyle }: FailedRequest,
): string {
  const { status, headers, body } = response
  const code = errorCodeOf(response)
  const actual = String(
    headers['x-amz-bucket-region'] ?? textsOf(body.toString(), 'Region')[0] ?? '',
  )
  if (actual !== region && /^[a-z\d-]{1,32}$/.test(actual)) return `set region=${actual} in the URL`
  if (status < 400 || code === 'AuthorizationHeaderMalformed')
    return 'check the region and endpoint'
  if (code === 'NoSuchBucket') return 'create the bucket, or correct its name'
  if (code === 'RequestTimeTooSkewed') return "correct this machine's clock"
  if (code === 'InvalidObjectState') return 'restore the object from its archive storage class'
  if (code === 'ExpiredToken') return 'use new credentials, or auth=aws, which refreshes them'
  if (isAboutCredentials(response)) return 'check the access key, its secret and the session token'
  if (isFull(response)) return 'free some space, or raise the quota'
  if (status === 413)
    return 'raise the size limit of the server or its proxy, or lower segmentMaxBytes'
  if (/SecondLevelDomain|PathStyle/i.test(code)) return VIRTUAL
  if (/ObjectLocked|RetentionPolicy/i.test(code))
    return "remove the bucket's lock, or exempt this prefix"
  if (status === 403)
    return `check the credentials, and that they have the permission ${permission}${isPathStyle ? `. If they do, ${VIRTUAL}` : ''}`
  return code === '' ? NOT_S3 : "check the URL and the bucket's settings"
}
