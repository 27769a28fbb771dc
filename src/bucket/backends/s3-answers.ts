// Reads the XML that S3 answers with: listings and errors.
import { STATUS_CODES } from 'node:http'
import type { HttpAnswer } from './http.js'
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

/** Returns the texts of all elements with this name. S3 puts neither attributes nor other elements in those that are read. */
const textsOf = (xml: string, name: string): string[] =>
  Array.from(xml.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g')), ([, text = '']) =>
    unescaped(text),
  )

export const NOT_S3 = 'check that the endpoint is the S3 API of the server, without the bucket'

export interface ListPage {
  readonly keys: readonly string[]
  /** The token for the next page, if there is one. */
  readonly next: string | undefined
}

export function listPageOf({ body }: HttpAnswer): ListPage {
  const xml = body.toString()
  if (!xml.includes('<ListBucketResult')) throw new Refusal(`the answer is no listing: ${NOT_S3}`)
  if (!xml.includes('</ListBucketResult>')) throw new Error('the listing was cut off')
  const keys = textsOf(xml, 'Key')
  // A key that is silently left out could be another writer's lease.
  if (keys.length !== xml.split('</Contents>').length - 1) {
    throw new Refusal(`the listing has entries without a readable key: ${NOT_S3}`)
  }
  if (textsOf(xml, 'IsTruncated')[0]?.trim() !== 'true') return { keys, next: undefined }
  const [next] = textsOf(xml, 'NextContinuationToken')
  if (next) return { keys, next }
  throw new Refusal('the listing is incomplete: use a server that supports ListObjectsV2')
}

/** Returns S3's code for an error, such as 'NoSuchKey', or an empty string. */
export const errorCodeOf = ({ status, body }: HttpAnswer): string =>
  status < 300 ? '' : (textsOf(body.toString(), 'Code')[0] ?? '')

const CREDENTIAL_CODES = [
  ...['InvalidAccessKeyId', 'SignatureDoesNotMatch'],
  ...['ExpiredToken', 'InvalidToken', 'TokenRefreshRequired'],
]
/** Errors with a status below 500 that the network or a concurrent request has caused. */
const TRANSIENT_CODES = [
  ...['RequestTimeout', 'IncompleteBody', 'BadDigest', 'XAmzContentSHA256Mismatch'],
  ...['SlowDown', 'OperationAborted'],
]

export const isAboutCredentials = (answer: HttpAnswer): boolean =>
  answer.status === 401 || CREDENTIAL_CODES.includes(errorCodeOf(answer))

const isFull = (answer: HttpAnswer): boolean =>
  answer.status === 507 || /Quota|StorageFull/.test(errorCodeOf(answer))

function isTransient(answer: HttpAnswer): boolean {
  const { status } = answer
  if (isFull(answer) || status === 501) return false
  if (status >= 500 || status === 408 || status === 429) return true
  return TRANSIENT_CODES.includes(errorCodeOf(answer))
}

export interface FailedRequest {
  readonly region: string
  /** The IAM action that it needs. */
  readonly permission: string
  readonly secrets: readonly (string | undefined)[]
}

/** Returns the error for an answer that is not a success. */
export function failureOf(answer: HttpAnswer, request: FailedRequest): Error {
  const { status, body } = answer
  const quote = (text: string): string => withoutSecrets(text, request.secrets)
  const code = quote(errorCodeOf(answer)) || (STATUS_CODES[status] ?? '')
  const message = quote(textsOf(body.toString(), 'Message')[0] ?? '')
  const problem = `the server answered ${status} ${code}${message && ` (${message})`}`
  if (isTransient(answer)) return new Error(problem)
  return new Refusal(`${problem}: ${adviceFor(answer, request)}`)
}

const MAX_QUOTED = 400

/** Servers echo parts of a request that they reject: its token, its signature, or all that was signed. */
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

function adviceFor(answer: HttpAnswer, { region, permission }: FailedRequest): string {
  const { status, headers, body } = answer
  const code = errorCodeOf(answer)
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
  if (isAboutCredentials(answer)) return 'check the access key, its secret and the session token'
  if (isFull(answer)) return 'free some space, or raise the quota'
  if (status === 403)
    return `check the credentials, and that they have the permission ${permission}`
  return code === '' ? NOT_S3 : "check the URL and the bucket's settings"
}
