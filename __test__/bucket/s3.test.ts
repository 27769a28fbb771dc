// The S3 client against a real server, directly and over a bad network.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import type { Passage } from '../helpers/relay.js'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { bucketAt, everyCall, failsAs, patterned } from './buckets.js'
import { testContract } from './contract.js'
import { hasSeaweed, type Keys, type Seaweed, startSeaweed } from './seaweed.js'

const body = Buffer.from('body')
/** For calls that must give up. */
const SHORT_MS = 300
/** For calls that must succeed after a wait, also on a busy machine. */
const LONG_MS = 2000

describe.skipIf(!hasSeaweed)('a bucket in SeaweedFS (needs weed)', () => {
  let s3: Seaweed
  beforeAll(async () => {
    s3 = await startSeaweed()
    return s3.stop
  }, 90_000)
  afterEach(() => void vi.unstubAllEnvs())

  testContract(() => bucketAt(s3.url(), s3.credentials))

  test('a prefix sees only its own keys, whatever its characters', async () => {
    const prefixes = ['shop', 'shop2', 'shop 1+1', 'eu/%41&<größe>?#']
    const buckets = await Promise.all(
      prefixes.map((prefix) => bucketAt(s3.url({ prefix }), s3.credentials)),
    )
    for (const [n, bucket] of buckets.entries()) await bucket.put(`key${n}`, body)
    for (const [n, bucket] of buckets.entries()) expect(await bucket.list('')).toEqual([`key${n}`])
    const whole = await bucketAt(s3.url({ prefix: '' }), s3.credentials)
    expect(await whole.list('eu/')).toEqual([`${prefixes[3]}/key3`])
  })

  test.each([
    ['secretAccessKey', 'SignatureDoesNotMatch'],
    ['accessKeyId', 'InvalidAccessKeyId'],
  ])('a wrong %s is refused', async (name, code) => {
    const credentials = { ...s3.credentials, [name]: 'mistyped' }
    for (const call of everyCall(await bucketAt(s3.url(), credentials))) {
      const error = await failsAs('refused', call)
      expect(error.message).toMatch(new RegExp(`403 ${code} .*check the access key`))
      expect(inspect(error)).not.toContain(credentials.secretAccessKey)
    }
  })

  test('a reader may not write, and is told which permission it lacks', async () => {
    const url = s3.url()
    await (await bucketAt(url, s3.credentials)).put('key', body)
    const reader = await bucketAt(url, s3.readOnly)
    for (const [call, permission] of [
      [() => reader.put('key', Buffer.alloc(1)), 's3:PutObject'],
      [() => reader.put('key', Buffer.alloc(20 << 20)), 's3:PutObject'],
      [() => reader.delete('key'), 's3:DeleteObject'],
    ] as const) {
      const { message } = await failsAs('refused', call)
      expect(message).toMatch(new RegExp(`403 AccessDenied .*${permission}`))
    }
    expect(await reader.list('')).toEqual(['key'])
    expect(await reader.get('key', Infinity)).toEqual(body)
  })

  test('a missing bucket is neither a missing object nor an empty list', async () => {
    const bucket = await bucketAt(s3.url({ bucket: 'absent' }), s3.credentials)
    const [put, ...others] = everyCall(bucket)
    if (put) await failsAs('refused', put)
    for (const call of others)
      expect((await failsAs('refused', call)).message).toMatch(/NoSuchBucket.*create the bucket/)
  })

  describe('with auth=aws', () => {
    /** Leaves the provider only the environment and one file. Returns a function that writes that file. */
    function isolateProvider(): (keys: Keys) => void {
      const folder = temporaryFolder()
      const file = join(folder, 'credentials')
      vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true')
      vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', file)
      vi.stubEnv('AWS_CONFIG_FILE', join(folder, 'config'))
      return ({ accessKeyId, secretAccessKey }) =>
        writeFileSync(
          file,
          `[default]\naws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}\n`,
        )
    }

    test('credentials come from the environment', async () => {
      isolateProvider()
      for (const [name, value] of Object.entries(s3.env)) vi.stubEnv(name, value)
      expect(await (await bucketAt(`${s3.url()}&auth=aws`)).list('')).toEqual([])
    })

    test('credentials in a file are read again when the server rejects them', async () => {
      const save = isolateProvider()
      const bucket = await bucketAt(`${s3.url()}&auth=aws`)
      const list = () => bucket.list('')
      expect((await failsAs('refused', list)).message).toContain('found no credentials')
      save({ accessKeyId: 'revoked', secretAccessKey: 'revoked' })
      expect((await failsAs('refused', list)).message).toContain('InvalidAccessKeyId')
      save(s3.credentials)
      expect(await list()).toEqual([])
    })
  })

  describe('over a bad network', () => {
    async function behindRelay(silenceMs?: number, onPassage?: (passage: Passage) => void) {
      const relay = await relayTo(s3.port, onPassage)
      const prefix = `relayed-${relay.port}`
      const direct = await bucketAt(s3.url({ prefix }), s3.credentials)
      const url = s3.url({ prefix, endpoint: relay.url })
      return { relay, direct, bucket: await bucketAt(url, s3.credentials, silenceMs) }
    }

    test('calls share a connection, and take more to run at once', async () => {
      const { relay, bucket } = await behindRelay()
      for (const call of everyCall(bucket)) await call()
      await bucket.put('large', Buffer.alloc(1 << 20))
      await bucket.get('none', Infinity)
      expect(relay.passages).toHaveLength(1)
      await Promise.all(everyCall(bucket).map((call) => call()))
      expect(relay.passages).toHaveLength(4)
      bucket.close()
      await expect.poll(() => relay.passages.filter(({ isOpen }) => isOpen)).toEqual([])
    })

    test.each(['up', 'down'] as const)(
      'transfers that are cut on the way %s are repeated',
      async (way) => {
        const cuts = [0, 100, 700_000]
        const { relay, bucket } = await behindRelay(undefined, ({ left }) => {
          left[way] = cuts.shift() ?? Number.POSITIVE_INFINITY
        })
        const large = patterned(1_000_000)
        await bucket.put('large', large)
        expect((await bucket.get('large', Infinity))?.equals(large)).toBe(true)
        expect(relay.cuts[way]).toBe(3)
      },
    )

    test('a transfer that is always cut gives up, and leaves no part of an object', async () => {
      const { direct, bucket } = await behindRelay(SHORT_MS, ({ left }) => {
        Object.assign(left, { up: 500_000, down: 500_000 })
      })
      await direct.put('whole', patterned(1_000_000))
      await failsAs('unreachable', () => bucket.get('whole', Infinity))
      await failsAs('unreachable', () => bucket.put('cut', patterned(1_000_000)))
      expect(await direct.list('')).toEqual(['whole'])
    })

    test('connections that a firewall has forgotten are replaced within the call', {
      tags: 'slow',
    }, async () => {
      const { relay, bucket } = await behindRelay(LONG_MS)
      await Promise.all(everyCall(bucket).map((call) => call()))
      for (const passage of relay.passages) passage.silence()
      await bucket.put('key', body)
      expect(await bucket.get('key', Infinity)).toEqual(body)
    })

    test('a download that stalls midway is repeated on another connection', {
      tags: 'slow',
    }, async () => {
      const { relay, direct, bucket } = await behindRelay(LONG_MS)
      const large = patterned(1_000_000)
      await direct.put('large', large)
      relay.onPassage = (passage) => {
        relay.onPassage = undefined
        let received = 0
        passage.onBytes = (_, { length }) => {
          received += length
          if (received > 300_000) passage.silence()
        }
      }
      expect((await bucket.get('large', Infinity))?.equals(large)).toBe(true)
      expect(relay.passages).toHaveLength(2)
    })

    test('a server that is silent or gone is unreachable, until it is back', async () => {
      const { relay, bucket } = await behindRelay(SHORT_MS)
      const calls = [...everyCall(bucket), () => bucket.put('large', Buffer.alloc(16 << 20))]
      const allFail = () => Promise.all(calls.map((call) => failsAs('unreachable', call)))
      relay.partition()
      for (const { message } of await allFail()) expect(message).toContain('silent for 0.3 seconds')
      relay.target = undefined
      for (const { retryable } of await allFail()) expect(retryable).toBe(true)
      relay.heal()
      relay.target = s3.port
      await expect.poll(() => bucket.list('none'), { timeout: 20_000 }).toEqual([])
    })

    test('an abort ends a stalled call, and its connection', async () => {
      const { relay, bucket } = await behindRelay(60_000)
      const controller = new AbortController()
      relay.onPassage = (passage) => {
        passage.hold('up')
        passage.onBytes = () => controller.abort('enough')
      }
      await expect(bucket.list('', controller.signal)).rejects.toBe('enough')
      await expect.poll(() => relay.passages.map(({ isOpen }) => isOpen)).toEqual([false])
    })

    test('slow but steady transfers take as long as they need', { tags: 'slow' }, async () => {
      const { relay, direct, bucket } = await behindRelay(LONG_MS / 2)
      const large = patterned(3_000_000)
      await direct.put('down', large)
      // The relay takes the whole upload at once, so its sender sees no progress afterwards.
      relay.set({ bytesPerSecond: 1_500_000 })
      const [bytes] = await Promise.all([bucket.get('down', Infinity), bucket.put('up', large)])
      expect(bytes?.equals(large)).toBe(true)
      expect((await direct.get('up', Infinity))?.equals(large)).toBe(true)
    })
  })
})
