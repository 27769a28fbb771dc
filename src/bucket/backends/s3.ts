// A bucket on S3 or a compatible server. It uses four requests: PutObject, GetObject, ListObjects and DeleteObject.
import { createHash } from 'node:crypto'
import aws4 from 'aws4'
import { dateNow, now, setImmediate } from '../../core/loop/platform.js'
import type { S3Location } from '../location.js'
import type { Backend, BackendCall } from './backend.js'
import {
  type ByteRange,
  type PageVisitor,
  type ReadExtent,
  type ServerTraits,
  SMALL_OBJECT_BYTES,
} from './bucket.js'
import { HttpClient, type HttpResponse } from './http.js'
import { Refusal } from './retries.js'
import { type CredentialSource, credentialSourceOf } from './s3-credentials.js'
import {
  errorCodeOf,
  failureOf,
  isAboutCredentials,
  type ListPage,
  listPageOf,
  NOT_S3,
} from './s3-responses.js'

/** Hashing this much blocks the thread for a few milliseconds. */
const HASHED_AT_ONCE = 1024 * 1024
/** The `Date` header of a response that took longer than this is too old for estimating the server's clock. */
const PROMPT_MS = 2000
/** A page has 1000 keys of up to 1024 bytes, which may be escaped. */
const MAX_PAGE_BYTES = 16 * 1024 * 1024
/** The limit on the pages of one listing. It is high, because a long history has millions of increments. */
const MAX_PAGES = 100_000

export async function openS3(location: S3Location): Promise<Backend> {
  return new S3Backend(location, await credentialSourceOf(location))
}

/** Returns the URL of the bucket, without a trailing slash. */
export function bucketUrlOf({ bucket, endpoint, region, isVirtual }: S3Location): string {
  if (endpoint !== undefined)
    return isVirtual ? endpoint.replace('://', `://${bucket}.`) : `${endpoint}/${bucket}`
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`
  // Use path style for names with a dot, which AWS's certificate does not cover, and for old names with capitals or
  // underscores, which are not valid host names.
  return /^[a-z\d-]+$/.test(bucket) ? `https://${bucket}.${host}` : `https://${host}/${bucket}`
}

/** Escapes all but the unreserved characters of RFC 3986, as the signature does. */
const escaped = (text: string): string =>
  encodeURIComponent(text).replace(
    /[!'()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
  )

interface S3Request<T> {
  readonly method: string
  readonly path: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array
  readonly extent?: ReadExtent
  /** The IAM action that the request needs. */
  readonly permission: string
  /** Returns whether a response with an error status is a valid result. */
  accepts?(response: HttpResponse): boolean
  read(response: HttpResponse): T
}

/** A 404 without this code means that the bucket is missing, or that the server is not S3. */
const isNoSuchKey = (response: HttpResponse): boolean =>
  response.status === 404 && errorCodeOf(response) === 'NoSuchKey'

class S3Backend implements Backend {
  readonly hedges = true
  readonly server: ServerTraits = {}
  readonly #location: S3Location
  readonly #credentials: CredentialSource
  readonly #host: string
  /** The path of the bucket. It is empty if the bucket is part of the host name. */
  readonly #root: string
  readonly #client: HttpClient

  constructor(location: S3Location, credentials: CredentialSource) {
    const url = new URL(bucketUrlOf(location))
    this.#location = location
    this.#credentials = credentials
    this.#host = url.host
    this.#root = url.pathname.replace(/\/$/, '')
    this.#client = new HttpClient(url)
  }

  async put(key: string, body: Uint8Array, call: BackendCall): Promise<void> {
    const headers = {
      'Content-Type': 'application/octet-stream',
      'Content-Length': String(body.length),
      ...(await digestHeadersOf(body, call.signal)),
    }
    const path = this.#pathOf(key)
    await this.#send(call, {
      method: 'PUT',
      path,
      headers,
      body,
      permission: 's3:PutObject',
      read() {},
    })
  }

  get(key: string, extent: ReadExtent, call: BackendCall): Promise<Buffer | undefined> {
    const range = typeof extent === 'number' ? undefined : extent
    return this.#send(call, {
      method: 'GET',
      extent,
      path: this.#pathOf(key),
      headers: range ? { Range: `bytes=${range.offset}-${range.offset + range.length - 1}` } : {},
      permission: 's3:GetObject',
      accepts: (response) =>
        isNoSuchKey(response) || (range !== undefined && response.status === 416),
      read: (response) => objectOf(response, range),
    })
  }

  async list(
    prefix: string,
    call: BackendCall,
    visit: PageVisitor,
    pageKeys?: number,
  ): Promise<void> {
    const whole = this.#location.prefix + prefix
    const query = `prefix=${escaped(whole)}${pageKeys ? `&max-keys=${pageKeys}` : ''}`
    const first = `${this.#root || '/'}?list-type=2&${query}`
    let earlier: string | undefined
    for (let [path, pages] = [first, 1]; ; pages++) {
      const request = {
        method: 'GET',
        path,
        permission: 's3:ListBucket',
        extent: MAX_PAGE_BYTES,
        read: listPageOf,
      }
      const page: ListPage = await this.#send(call, request)
      if (page.keys.some((key) => !key.startsWith(whole)))
        throw new Refusal(`the listing has other keys: ${NOT_S3}`)
      const keys = page.keys.map((key) => key.slice(this.#location.prefix.length))
      if (!(await visit(keys)) || !page.isTruncated) return
      // A server without continuation tokens is asked for the rest with version 1 of the request.
      path = page.next
        ? `${first}&continuation-token=${escaped(page.next)}`
        : `${this.#root || '/'}?${query}&marker=${escaped(page.keys.at(-1) ?? '')}`
      if (path === earlier)
        throw new Refusal(`the listing is incomplete, and repeats its pages: ${NOT_S3}`)
      // Brent's algorithm finds a cycle of any length while it remembers only one page.
      if (Number.isInteger(Math.log2(pages))) earlier = path
      if (pages >= MAX_PAGES)
        throw new Refusal(
          `the listing has not ended after ${pages} pages: give the store a prefix of its own`,
        )
    }
  }

  delete(key: string, call: BackendCall): Promise<void> {
    return this.#send(call, {
      method: 'DELETE',
      path: this.#pathOf(key),
      permission: 's3:DeleteObject',
      accepts: isNoSuchKey,
      read() {},
    })
  }

  close(): void {
    this.#client.close()
  }

  #pathOf(key: string): string {
    return [this.#root, ...(this.#location.prefix + key).split('/').map(escaped)].join('/')
  }

  #learnFrom({ headers }: HttpResponse, method: string, tookMs: number): void {
    // The header is rounded down to a second, so take the latest possible time. A cached response has an old date.
    const date = Date.parse(headers.date ?? '') + 1000
    if (date > 0 && tookMs < PROMPT_MS && headers.age === undefined)
      Object.assign(this.server, { clockOffset: date - now(), wallClockOffset: date - dateNow() })
    const hasVersion = method === 'PUT' && (headers['x-amz-version-id'] ?? 'null') !== 'null'
    // R2 gives each object a version id, but has no versioning. Google keeps deleted objects without saying so.
    const isVersioned = hasVersion && !this.#host.endsWith('.r2.cloudflarestorage.com')
    if (isVersioned || headers['x-amz-delete-marker'] === 'true' || 'x-goog-generation' in headers)
      this.server.keepsVersions = true
  }

  /** Sends a request with retries. Each attempt is signed again, because signatures and credentials expire. */
  #send<T>(call: BackendCall, request: S3Request<T>): Promise<T> {
    const { method, path, body, permission, extent = SMALL_OBJECT_BYTES } = request
    const { region, endpoint, isVirtual } = this.#location
    let forceRefresh = false
    return call.retry(async (attempt) => {
      const credentials = await this.#credentials({ forceRefresh })
      const { accessKeyId, secretAccessKey, sessionToken } = credentials
      const { headers = {} } = aws4.sign(
        { service: 's3', region, host: this.#host, method, path, headers: { ...request.headers } },
        { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
      )
      const [sentAt, sentOn] = [now(), dateNow()]
      const response = await this.#client.send({ method, path, headers, body, extent }, attempt)
      // Only the wall clock shows that the machine was suspended while the response was under way.
      const tookMs = Math.max(now() - sentAt, dateNow() - sentOn)
      if (response.status < 300) this.#learnFrom(response, method, tookMs)
      if (response.status < 300 || request.accepts?.(response)) return request.read(response)
      const secrets = [secretAccessKey, sessionToken]
      const isPathStyle = endpoint !== undefined && !isVirtual
      const failure = failureOf(response, { region, permission, secrets, isPathStyle })
      const mayBeStale = this.#location.credentials === 'aws' && isAboutCredentials(response)
      if (!mayBeStale || forceRefresh) throw failure
      // Keys in a file can be rotated without notice, so look them up again and retry once.
      forceRefresh = true
      // The failure itself is a `Refusal`, which would not be retried.
      throw new Error(failure.message)
    })
  }
}

/** Returns both digests of a body. The signature covers the SHA-256, but some servers check only the MD5. */
async function digestHeadersOf(
  body: Uint8Array,
  signal: AbortSignal,
): Promise<Record<string, string>> {
  const [md5, sha256] = [createHash('md5'), createHash('sha256')]
  for (let at = 0; at < body.length; at += HASHED_AT_ONCE) {
    if (at > 0) await new Promise<void>((resolve) => setImmediate(resolve))
    signal.throwIfAborted()
    for (const hash of [md5, sha256]) hash.update(body.subarray(at, at + HASHED_AT_ONCE))
  }
  return { 'Content-MD5': md5.digest('base64'), 'X-Amz-Content-Sha256': sha256.digest('hex') }
}

function objectOf(response: HttpResponse, range: ByteRange | undefined): Buffer | undefined {
  const { status, headers, body } = response
  if (status === 404) return undefined
  if (status === 416) return Buffer.alloc(0)
  const { offset, length } = range ?? { offset: 0, length: Number.POSITIVE_INFINITY }
  if (status === 206) {
    const [, first, size] = /^bytes (\d+)-\d+\/(\d+|\*)$/.exec(headers['content-range'] ?? '') ?? []
    const expected = size === '*' ? length : Math.min(length, Number(size) - offset)
    if (Number(first) === offset && body.length === expected) return body
    throw new Error('the server did not send the requested range')
  }
  // Without either header, a broken connection looks like the end of the object.
  const hasKnownEnd = 'content-length' in headers || headers['transfer-encoding'] === 'chunked'
  if (status !== 200 || !hasKnownEnd) throw new Error('the server sent no object of a known length')
  return body
}
