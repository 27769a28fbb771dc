// What every kind of bucket must do.
import { expect, test } from 'vitest'
import type { Bucket } from '../../src/bucket/backends/bucket.js'
import { everyCall, failsAs, patterned } from './buckets.js'

const text = Buffer.from

/** `open` resolves with an empty bucket. */
export function testContract(open: () => Promise<Bucket>): void {
  test('an object is read as it was put, until it is replaced or deleted', async () => {
    const bucket = await open()
    const key = 'files/0000000001-ab12-77ff/0000000007.seg.zst'
    expect(await bucket.get(key, Infinity)).toBeUndefined()
    expect(await bucket.list('')).toEqual([])
    await bucket.put(key, new Uint8Array([9, 1, 2, 3, 9]).subarray(1, 4))
    expect(await bucket.get(key, 3)).toEqual(Buffer.from([1, 2, 3]))
    await failsAs('missing', () => bucket.get(key, 2))
    await bucket.put(key, new Uint8Array())
    expect(await bucket.get(key, Infinity)).toEqual(Buffer.alloc(0))
    await bucket.delete(key)
    expect(await bucket.get(key, Infinity)).toBeUndefined()
    expect(await bucket.list('')).toEqual([])
  })

  test('a missing object can be deleted, and the beginning of a key is no object', async () => {
    const bucket = await open()
    await bucket.delete('leases/none')
    await bucket.put('leases/1', text('one'))
    await bucket.delete('leases/none')
    expect(await bucket.get('lease', Infinity)).toBeUndefined()
    expect(await bucket.get('leases/1/below', Infinity)).toBeUndefined()
    expect(await bucket.list('')).toEqual(['leases/1'])
  })

  test('a range is cut short at the end of its object', async () => {
    const bucket = await open()
    await bucket.put('digits', text('0123456789'))
    await bucket.put('empty', text(''))
    const read = async (key: string, offset: number, length: number) =>
      (await bucket.get(key, { offset, length }))?.toString()
    expect(await read('digits', 0, 1)).toBe('0')
    expect(await read('digits', 3, 4)).toBe('3456')
    expect(await read('digits', 0, 10)).toBe('0123456789')
    expect(await read('digits', 7, 100)).toBe('789')
    expect(await read('digits', 10, 5)).toBe('')
    expect(await read('digits', 50, 5)).toBe('')
    expect(await read('digits', 3, 0)).toBe('')
    expect(await read('empty', 0, 5)).toBe('')
    expect(await read('none', 0, 5)).toBeUndefined()
    expect(await read('none', 0, 0)).toBeUndefined()
    await failsAs('refused', () => read('digits', -1, 5))
  })

  test('a large object keeps its bytes', async () => {
    const bucket = await open()
    const body = patterned(9_000_001)
    await bucket.put('files/large', body)
    expect((await bucket.get('files/large', Infinity))?.equals(body)).toBe(true)
    const part = await bucket.get('files/large', { offset: 1_000_003, length: 7_500_000 })
    expect(part?.equals(body.subarray(1_000_003, 8_500_003))).toBe(true)
  })

  test('a listing is sorted by bytes, and its prefix may end anywhere', async () => {
    const bucket = await open()
    const keys = ['a-b', 'a/b/c', 'a/bb', 'a/c', 'a0', 'b/\uff5e', 'b/\u{1f600}']
    for (const key of keys.toReversed()) await bucket.put(key, text(key))
    for (const prefix of ['', 'a', 'a/', 'a/b', 'a/b/', 'a/b/c', 'a/b/c/', 'b', 'c', 'c/d/']) {
      expect(await bucket.list(prefix), prefix).toEqual(
        keys.filter((key) => key.startsWith(prefix)),
      )
    }
  })

  test('a listing has more than a thousand keys, which were put side by side', async () => {
    const bucket = await open()
    const keys = Array.from({ length: 1050 }, (_, n) => `increments/a&b ${10_000 + n}`)
    const left = [...keys]
    const putting = Array.from({ length: 16 }, async () => {
      for (let key = left.pop(); key; key = left.pop()) await bucket.put(key, text(''))
    })
    await Promise.all(putting)
    expect(await bucket.list('increments/')).toEqual(keys)
  })

  test('keys may have characters that URLs and XML escape', async () => {
    const bucket = await open()
    const names = ['a b', 'a+b', 'a%20b', '100%', 'a&amp;b', "it's (1)!", 'a=b;c,d@e#f~', 'größe']
    if (process.platform !== 'win32') names.push('<Key>"*?')
    for (const name of names) await bucket.put(`${name}/${name}`, text(name))
    for (const name of names) {
      expect(await bucket.list(name)).toEqual([`${name}/${name}`])
      expect(await bucket.get(`${name}/${name}`, Infinity)).toEqual(text(name))
      await bucket.delete(`${name}/${name}`)
    }
    expect(await bucket.list('')).toEqual([])
  })

  test('a key cannot lead out of the prefix', async () => {
    const bucket = await open()
    for (const key of ['', '/a', 'a/', 'a//b', '../a', 'a/./b', 'a/..', '..\\a', 'a\0']) {
      await failsAs('refused', () => bucket.put(key, text('')))
      await failsAs('refused', () => bucket.get(key, Infinity))
      await failsAs('refused', () => bucket.delete(key))
    }
    await failsAs('refused', () => bucket.list('../'))
  })

  test('an abort rejects with its reason, before and during a call', async () => {
    const bucket = await open()
    const reason = new Error('enough')
    for (const call of everyCall(bucket, AbortSignal.abort(reason)))
      await expect(call()).rejects.toBe(reason)
    expect(await bucket.list('')).toEqual([])
    const controller = new AbortController()
    const calls = everyCall(bucket, controller.signal).map((call) => call().catch((error) => error))
    controller.abort(reason)
    for (const error of await Promise.all(calls)) expect(error).toBe(reason)
  })

  test('closing ends running calls, and refuses later ones', async () => {
    const bucket = await open()
    const running = everyCall(bucket).map((call) => failsAs('unreachable', call))
    bucket.close()
    await Promise.all(running)
    for (const call of everyCall(bucket))
      expect((await failsAs('unreachable', call)).message).toContain('is closed')
  })
}
