// The URL and the credentials of a bucket. Nothing here makes a request.
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { inspect } from 'node:util'
import { afterEach, expect, test, vi } from 'vitest'
import { bucketUrlOf } from '../../src/bucket/backends/s3.js'
import { checkLocation, type S3Location } from '../../src/bucket/location.js'
import { refusedArgument } from '../helpers/refusals.js'
import { moduleWith } from './buckets.js'

const KEYS = { accessKeyId: 'id', secretAccessKey: 'hidden' }
const check = (url: unknown, credentials?: unknown) => checkLocation(url, credentials, 'bucket')
const s3 = (url: string | URL) => check(url, KEYS) as S3Location

afterEach(() => void vi.unstubAllEnvs())

test('an S3 URL becomes plain data', () => {
  const location = s3('s3://acme/eu/my%20shop/?region=auto&endpoint=HTTP://LocalHost:9000/')
  expect(structuredClone(location)).toEqual({
    kind: 's3',
    label: 's3://acme/eu/my%20shop?endpoint=http://localhost:9000',
    bucket: 'acme',
    prefix: 'eu/my shop/',
    endpoint: 'http://localhost:9000',
    region: 'auto',
    credentials: KEYS,
  })
  expect(s3('s3://acme')).toMatchObject({ label: 's3://acme', prefix: '', region: 'us-east-1' })
})

test('all spellings of a prefix have one label, which is a URL of it', () => {
  const label = 's3://acme/größe%20100%25'
  for (const url of [
    label,
    new URL(label),
    'S3://acme/größe 100%25/',
    's3://acme/gr%C3%B6%C3%9Fe%20100%25?region=eu-west-1\n',
  ])
    expect(s3(url).label).toBe(label)
  expect(check(`${label}?auth=aws`)).toMatchObject({ label, credentials: 'aws' })
})

test('the AWS variables fill in what the URL and the options leave out', () => {
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'env-id').stubEnv('AWS_SECRET_ACCESS_KEY', 'env-secret\n')
  vi.stubEnv('AWS_SESSION_TOKEN', 'env-token').stubEnv('AWS_REGION', '')
  vi.stubEnv('AWS_DEFAULT_REGION', 'default').stubEnv('AWS_ENDPOINT_URL', 'http://127.0.0.1:1')
  expect(check('s3://acme')).toMatchObject({
    label: 's3://acme?endpoint=http://127.0.0.1:1',
    region: 'default',
    credentials: {
      accessKeyId: 'env-id',
      secretAccessKey: 'env-secret',
      sessionToken: 'env-token',
    },
  })
  vi.stubEnv('AWS_REGION', 'region').stubEnv('AWS_ENDPOINT_URL_S3', 'http://127.0.0.1:2')
  expect(check('s3://acme')).toMatchObject({ region: 'region', endpoint: 'http://127.0.0.1:2' })
  const given = s3('s3://acme?region=url&endpoint=http://127.0.0.1:3')
  expect(given).toMatchObject({ region: 'url', endpoint: 'http://127.0.0.1:3' })
  expect(given.credentials).toEqual(KEYS)
  vi.stubEnv('AWS_ENDPOINT_URL_S3', 'localhost:9000')
  expect(refusedArgument(() => s3('s3://acme'), 'bucket.url').message).toContain(
    'uses AWS_ENDPOINT_URL_S3',
  )
})

test.each([
  ['s3://acme/shop', 'https://acme.s3.us-east-1.amazonaws.com'],
  ['s3://acme?region=cn-north-1', 'https://acme.s3.cn-north-1.amazonaws.com.cn'],
  ['s3://acme.example?region=eu-west-1', 'https://s3.eu-west-1.amazonaws.com/acme.example'],
  ['s3://acme?endpoint=http://127.0.0.1:9000/v1/s3/', 'http://127.0.0.1:9000/v1/s3/acme'],
])('the bucket of %s is at %s', (url, expected) => {
  expect(bucketUrlOf(s3(url))).toBe(expected)
})

test('a file: URL is a folder, and a path that ends like a script is a module', () => {
  const path = resolve('backups', 'my shop')
  const label = pathToFileURL(path).href
  for (const url of [
    label,
    new URL(`${label}/`),
    'file:backups/my shop',
    'file:./backups/my%20shop',
  ])
    expect(check(url)).toEqual({ kind: 'folder', label, path })
  const module = moduleWith('')
  const { href } = pathToFileURL(module)
  for (const url of [module, href, new URL(href)])
    expect(check(url)).toEqual({ kind: 'module', label: href, path: module })
  expect(check('scripts/run.mjs')).toMatchObject({ path: resolve('scripts/run.mjs') })
  expect(check(`${href}/`)).toMatchObject({ kind: 'folder', label: `${href}/` })
})

test.each([
  [undefined, 'is missing'],
  [7, 'must be a string or a URL'],
  ['', 'must be s3://bucket/prefix'],
  ['./backups', 'put file: before its path'],
  ['./none.mjs', 'does not exist'],
  ['file:', 'has no path'],
  ['file:~/backups', 'only a shell'],
  ['file:///backups?token=hidden', 'has no parameters'],
  ['file:///a%2Fb', 'is not a local path'],
  ['https://id:hidden@host/acme', 'must begin with s3:// or file:'],
  ['s3://', 'the name of a bucket'],
  ['s3://localhost:9000/acme', '?endpoint='],
  ['s3://id:hidden@acme/shop', 'must not contain credentials'],
  ['s3://id:hidden/hidden+@acme/shop', 'must not contain credentials'],
  ['s3://acme?secretAccessKey=hidden', 'must not contain credentials'],
  ['s3://acme?endpoint=https://id:hidden@host', 'must not contain credentials'],
  ['s3://acme?endpoint=https://host?sig=hidden', 'without parameters'],
  ['s3://acme?endpoint=host:9000', 'an http:// or https:// URL'],
  ['s3://acme?endpoint=', 'an http:// or https:// URL'],
  ['s3://acme?hidden', 'an unknown parameter'],
  ['s3://acme?regoin=a', "Did you mean 'region'?"],
  ['s3://acme?region=a&region=b', 'more than once'],
  ['s3://acme?region=host/hidden', 'must be a region'],
  ['s3://acme?auth=hidden', "whose only value is 'aws'"],
  ['s3://acme/a#b', '%23'],
  ['s3://acme/100%', '%25'],
  ['s3://acme/a//b', 'single slashes'],
  ['s3://acme/a/../b', 'single slashes'],
  ['s3://acme/a%0Ab', 'control character'],
  [`s3://acme/${'ü'.repeat(401)}`, 'more than 800 bytes'],
  ['s3://acme/shop', 'AWS_ACCESS_KEY_ID is not set'],
])('the URL %j is refused, and not quoted', (url, words) => {
  const error = refusedArgument(() => check(url), 'bucket.url')
  expect(error.message).toContain(words)
  expect(inspect(error)).not.toContain('hidden')
})

test.each([
  ['s3://acme', 'id:hidden', ''],
  ['s3://acme', { accessKeyId: 'id' }, '.secretAccessKey'],
  ['s3://acme', { ...KEYS, accessKeyId: '' }, '.accessKeyId'],
  ['s3://acme', { ...KEYS, sessionToken: 'hidden\nhidden' }, '.sessionToken'],
  ['s3://acme', { ...KEYS, secret: 'hidden' }, '.secret'],
  ['s3://acme?auth=aws', KEYS, ''],
  ['file:backups', KEYS, ''],
])('%s with the credentials %j is refused, and they are not quoted', (url, credentials, member) => {
  const error = refusedArgument(() => check(url, credentials), `bucket.credentials${member}`)
  expect(inspect(error)).not.toContain('hidden')
})

test.each(['file:/', 's3://acme/shop?endpoint=http://127.0.0.1/'])(
  'a very long URL that begins with %s is refused',
  (start) => {
    expect(() => checkLocation(start + 'a'.repeat(9000), undefined, 'bucket')).toThrow(
      'more than 8192 bytes',
    )
  },
)
