// Validates a bucket's URL and credentials. No message quotes the URL, because a malformed one may contain a secret.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { describe, isRecord, messageOf } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { env } from '../core/loop/platform.js'
import { readFields } from '../core/validate/options.js'
import { suggest } from '../core/validate/suggestion.js'
import { wellFormed } from '../core/validate/text.js'
import { isUrl } from '../files/directory.js'
import type { BucketCredentials } from '../types/index.js'

export interface S3Location {
  readonly kind: 's3'
  readonly label: string
  readonly bucket: string
  /** Empty, or ends with a slash. */
  readonly prefix: string
  /** Without a trailing slash. Undefined for AWS. */
  readonly endpoint: string | undefined
  /** Set if the bucket's name goes before the endpoint's host, instead of into the path. */
  readonly isVirtual?: true
  readonly region: string
  /** With 'aws', the credential provider of the AWS SDK finds and refreshes the credentials. */
  readonly credentials: BucketCredentials | 'aws'
}

export interface PathLocation {
  readonly kind: 'folder' | 'module'
  readonly label: string
  /** Absolute. */
  readonly path: string
}

/**
 * A bucket's location, as plain data that can be posted to a worker thread. It may contain credentials, so show only
 * its `label`. That is a URL without secrets, and is the same for all spellings of one prefix.
 */
export type BucketLocation = S3Location | PathLocation

const S3_URL = /^s3:\/\/([^/?]*)([^?]*)(?:\?(.*))?$/is
const MODULE_ENDING = /\.[cm]?[jt]s$/
const PARAMETERS = ['endpoint', 'region', 'auth', 'addressing']
/** S3 allows 1,024 bytes in a key. The remainder is reserved for the names below the prefix. */
const MAX_PREFIX_BYTES = 800
/** A lease contains the prefix's URL, and must stay a small object even if every byte of the URL is escaped. */
const MAX_URL_BYTES = 8192
const SECRETS_ELSEWHERE =
  'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or in a program, pass the option credentials'

/** `argument` names the object that has `url` and `credentials`, such as 'options.bucket'. */
export function checkLocation(
  url: unknown,
  credentials: unknown,
  argument: string,
): BucketLocation {
  const ofUrl = `${argument}.url`
  const given = isUrl(url) ? url.href : url
  if (given === undefined) throw invalidArgument(ofUrl, 'is missing')
  if (typeof given !== 'string') {
    throw invalidArgument(ofUrl, `must be a string or a URL, not ${describe(given)}`)
  }
  if (Buffer.byteLength(given) > MAX_URL_BYTES)
    throw invalidArgument(ofUrl, `has more than ${MAX_URL_BYTES} bytes: use a shorter one`)
  const text = wellFormed(given, ofUrl).trim()
  const parts = S3_URL.exec(text)
  if (parts !== null) return s3Location(parts, credentials, argument)
  const location = pathLocation(text, ofUrl)
  if (credentials === undefined) return location
  const problem = `is only for s3:// URLs, not for a ${location.kind}: leave it out`
  throw invalidArgument(`${argument}.credentials`, problem)
}

function pathLocation(text: string, argument: string): PathLocation {
  const isFileUrl = /^file:/i.test(text)
  if (!isFileUrl && /^[a-z][a-z\d+.-]+:\/\//i.test(text)) {
    const example = 's3://bucket/prefix?endpoint=https://host'
    const problem = `must begin with s3:// or file:. For a provider other than AWS, write ${example}`
    throw invalidArgument(argument, problem)
  }
  const isModule = MODULE_ENDING.test(text)
  if (!isFileUrl && !isModule) {
    const forms = "s3://bucket/prefix, a folder's URL, or the path of a .js, .mjs or .cjs module"
    const advice = 'For a folder, put file: before its path, as in file:/mnt/backups/shop'
    throw invalidArgument(argument, `must be ${forms}. ${advice}`)
  }
  const path = resolve(isFileUrl ? pathOfUrl(text, argument) : text)
  if (path.includes('\0')) throw invalidArgument(argument, 'has a NUL character, which no path has')
  if (isModule && !existsSync(path)) {
    throw invalidArgument(argument, `names the module ${path}, which does not exist`)
  }
  // The slash distinguishes a folder whose name ends like that of a module.
  const slash = !isModule && MODULE_ENDING.test(path) ? '/' : ''
  return { kind: isModule ? 'module' : 'folder', label: pathToFileURL(path).href + slash, path }
}

/** Whether the `label` of a location names a module. */
export const isModuleLabel = (label: string): boolean =>
  label.startsWith('file:') && MODULE_ENDING.test(label)

function pathOfUrl(text: string, argument: string): string {
  if (/[?#]/.test(text)) {
    const problem = "is a file: URL, which has no parameters: write '?' as %3F, and '#' as %23"
    throw invalidArgument(argument, problem)
  }
  if (/^file:\/*$/i.test(text)) throw invalidArgument(argument, 'has no path after file:')
  if (/^file:~\//i.test(text)) {
    throw invalidArgument(argument, "begins with '~', which only a shell expands: write it out")
  }
  try {
    // Without a base, 'file:backups' would mean '/backups'.
    return fileURLToPath(new URL(text, pathToFileURL('./')))
  } catch (error) {
    const forms = 'write file:///absolute/path or file:relative/path'
    throw invalidArgument(argument, `is not a local path (${messageOf(error)}): ${forms}`)
  }
}

function s3Location(parts: RegExpExecArray, credentials: unknown, argument: string): S3Location {
  const [text, bucket = '', path = '', query = ''] = parts
  const ofUrl = `${argument}.url`
  if (/[:@]/.test(bucket)) {
    const problem = text.includes('@')
      ? `must not contain credentials: ${SECRETS_ELSEWHERE}`
      : 'must begin with the name of a bucket: name the server with ?endpoint=http://host:port'
    throw invalidArgument(ofUrl, problem)
  }
  if (!/^[a-z\d][\w.-]{0,254}$/i.test(bucket)) {
    const problem = 'must begin with the name of a bucket, as in s3://bucket/prefix'
    throw invalidArgument(ofUrl, `${problem}, made of letters, digits, dots and hyphens`)
  }
  if (text.includes('#')) throw invalidArgument(ofUrl, "contains '#': write it as %23")
  const names = prefixNames(path, ofUrl)
  const parameters = parametersOf(query, ofUrl)
  const setting = (name: string, variables: readonly string[]): Setting | undefined => {
    const value = parameters.get(name)
    if (value !== null) return { value, source: `has the parameter ${name}` }
    const set = variables.find(variable)
    return set === undefined ? undefined : { value: variable(set) ?? '', source: `uses ${set}` }
  }
  const endpoint = endpointOf(
    setting('endpoint', ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL']),
    ofUrl,
  )
  const addressing = parameters.get('addressing')
  if (addressing !== null && addressing !== 'virtual')
    throw invalidArgument(ofUrl, "has the parameter addressing, whose only value is 'virtual'")
  if (addressing && endpoint && !URL.canParse(endpoint.replace('://', `://${bucket}.`)))
    throw invalidArgument(ofUrl, 'has addressing=virtual, which needs an endpoint with a host name')
  const label = ['s3:/', bucket, ...names.map(escapeName)].join('/')
  return {
    kind: 's3',
    label: endpoint === undefined ? label : `${label}?endpoint=${endpoint}`,
    bucket,
    prefix: names.map((name) => `${name}/`).join(''),
    endpoint,
    ...(addressing !== null && { isVirtual: true }),
    region: regionOf(setting('region', ['AWS_REGION', 'AWS_DEFAULT_REGION']), ofUrl),
    credentials: credentialsOf(credentials, parameters.get('auth'), argument),
  }
}

/** Escapes only what would change the meaning of a URL, so that a label stays readable. */
const escapeName = (name: string): string => name.replace(/[%?#\s]/g, encodeURIComponent)

const variable = (name: string): string | undefined => env[name]?.trim() || undefined

function prefixNames(path: string, argument: string): string[] {
  let prefix: string
  try {
    prefix = decodeURIComponent(path).replace(/^\/|\/$/g, '')
  } catch {
    throw invalidArgument(argument, "has a malformed escape: write '%' as %25")
  }
  const names = prefix === '' ? [] : prefix.split('/')
  // Servers and proxies rewrite such paths, and XML cannot carry control characters.
  if (names.some((name) => /^\.{0,2}$|[\p{Cc}\\]/u.test(name))) {
    const problem = "has a prefix with '//', '.', '..', a backslash or a control character"
    throw invalidArgument(argument, `${problem}: use plain names between single slashes`)
  }
  if (Buffer.byteLength(prefix) > MAX_PREFIX_BYTES) {
    throw invalidArgument(argument, `has a prefix of more than ${MAX_PREFIX_BYTES} bytes`)
  }
  return names
}

function parametersOf(query: string, argument: string): URLSearchParams {
  const parameters = new URLSearchParams(query)
  for (const name of parameters.keys()) {
    if (/key|secret|token|password|credential|signature/i.test(name)) {
      throw invalidArgument(argument, `must not contain credentials: ${SECRETS_ELSEWHERE}`)
    }
    if (!PARAMETERS.includes(name)) {
      const problem = `has an unknown parameter; there are ${PARAMETERS.join(', ')}`
      throw invalidArgument(argument, problem, suggest(name, PARAMETERS))
    }
    if (parameters.getAll(name).length > 1) {
      throw invalidArgument(argument, `has the parameter ${name} more than once`)
    }
  }
  return parameters
}

/**
 * A value from the URL or the environment. `source` says which, as a phrase that follows the argument's name in a
 * message.
 */
interface Setting {
  readonly value: string
  readonly source: string
}

function endpointOf(setting: Setting | undefined, argument: string): string | undefined {
  if (setting === undefined) return undefined
  const { value, source } = setting
  if (Buffer.byteLength(value) > MAX_URL_BYTES)
    throw invalidArgument(argument, `${source}, which has more than ${MAX_URL_BYTES} bytes`)
  if (value.includes('@')) {
    const problem = `${source}, which must not contain credentials: ${SECRETS_ELSEWHERE}`
    throw invalidArgument(argument, problem)
  }
  if (!/^https?:\/\/[^?#]+$/i.test(value) || !URL.canParse(value)) {
    const form = 'an http:// or https:// URL without parameters, such as https://s3.example.com'
    throw invalidArgument(argument, `${source}, which must be ${form}`)
  }
  return new URL(value).href.replace(/\/+$/, '')
}

function regionOf(setting: Setting | undefined, argument: string): string {
  if (setting === undefined) return 'us-east-1'
  if (/^[\w-]{1,63}$/.test(setting.value)) return setting.value
  throw invalidArgument(argument, `${setting.source}, which must be a region such as eu-west-1`)
}

function credentialsOf(
  given: unknown,
  auth: string | null,
  argument: string,
): S3Location['credentials'] {
  const ofCredentials = `${argument}.credentials`
  if (auth !== null) {
    if (auth !== 'aws') {
      throw invalidArgument(`${argument}.url`, "has the parameter auth, whose only value is 'aws'")
    }
    if (given === undefined) return 'aws'
    throw invalidArgument(ofCredentials, 'cannot be combined with auth=aws: remove one of them')
  }
  if (given === undefined) return credentialsFromEnvironment(`${argument}.url`)
  if (!isRecord(given)) {
    throw invalidArgument(ofCredentials, 'must be an object with accessKeyId and secretAccessKey')
  }
  const fields = readFields(given, ofCredentials, [
    'accessKeyId',
    'secretAccessKey',
    'sessionToken',
  ])
  const read = (name: keyof BucketCredentials): string => {
    const value = fields[name]
    const text = typeof value === 'string' ? value.trim() : ''
    if (isCredential(text)) return text
    const problem = value === undefined ? 'is missing' : 'must be a string of printable ASCII'
    throw invalidArgument(`${ofCredentials}.${name}`, value === '' ? 'is empty' : problem)
  }
  const hasToken = fields.sessionToken !== undefined && fields.sessionToken !== ''
  return {
    accessKeyId: read('accessKeyId'),
    secretAccessKey: read('secretAccessKey'),
    ...(hasToken && { sessionToken: read('sessionToken') }),
  }
}

const isCredential = (text: string): boolean => /^[ -~]+$/.test(text)

function credentialsFromEnvironment(argument: string): BucketCredentials {
  const read = (name: string): string => {
    const text = variable(name)
    if (text === undefined) {
      const advice = `${SECRETS_ELSEWHERE}. For an IAM role or a profile, add auth=aws to the URL`
      throw invalidArgument(argument, `needs credentials, but ${name} is not set: ${advice}`)
    }
    if (isCredential(text)) return text
    throw invalidArgument(argument, `uses ${name}, which must be printable ASCII`)
  }
  return {
    accessKeyId: read('AWS_ACCESS_KEY_ID'),
    secretAccessKey: read('AWS_SECRET_ACCESS_KEY'),
    ...(variable('AWS_SESSION_TOKEN') && { sessionToken: read('AWS_SESSION_TOKEN') }),
  }
}
