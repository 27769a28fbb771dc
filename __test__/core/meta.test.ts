import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { refusedArgument, rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

describe('store.meta', () => {
  test('gives back what was set, after opening the store again too', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    const values = { text: 'é', list: [1, null, { a: true }], null: null, zero: 0 }
    for (const [name, value] of Object.entries(values)) await store.meta.set(name, value)
    await store.meta.set('x'.repeat(5000), 'long name')
    await store.meta.set('gone', 1)
    await store.meta.set('gone', undefined)
    await store.close()
    const again = await openStore(folder)
    for (const [name, value] of Object.entries(values)) {
      expect(await again.meta.get(name)).toEqual(value)
    }
    expect(await again.meta.get('x'.repeat(5000))).toBe('long name')
    expect(await again.meta.get('gone')).toBeUndefined()
    expect(await again.meta.get('never set')).toBeUndefined()
  })

  test('lists values in the order of their names', async () => {
    const { meta } = await memoryStore()
    await Promise.all(['b:2', 'a:1', 'b:1', 'c'].map((name) => meta.set(name, name.length)))
    expect(await meta.list().toArray()).toEqual([
      { name: 'a:1', value: 3 },
      { name: 'b:1', value: 3 },
      { name: 'b:2', value: 3 },
      { name: 'c', value: 1 },
    ])
    expect(await meta.list({ prefix: 'b:' }).count()).toBe(2)
    expect(await meta.list({ prefix: 'b:' }).first()).toEqual({ name: 'b:1', value: 3 })
    expect(await meta.list({ prefix: 'd' }).toArray()).toEqual([])
  })

  test('keeps the last of many values that were set at once', async () => {
    const { meta } = await memoryStore()
    const all = Array.from({ length: 500 }, (_, n) => meta.set(`name ${n % 7}`, n))
    await Promise.all(all)
    const last = (await meta.list().toArray()).map(({ value }) => value)
    expect(last.sort()).toEqual([493, 494, 495, 496, 497, 498, 499])
  })

  test('copies a value before the call returns', async () => {
    const { meta } = await memoryStore()
    const value = { a: 1 }
    const set = meta.set('name', value)
    value.a = 2
    await set
    expect(await meta.get('name')).toEqual({ a: 1 })
  })

  test('stores what was set before close(), and refuses what comes later', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    const set = store.meta.set('a', 1)
    const closing = store.close()
    await rejected(() => store.meta.set('b', 1), 'ERR_CLOSED')
    await rejected(() => store.meta.get('a'), 'ERR_CLOSED')
    await set
    await closing
    const again = await openStore(folder)
    expect(await again.meta.list().toArray()).toEqual([{ name: 'a', value: 1 }])
  })

  test('refuses names and values that cannot be stored', async () => {
    const { meta } = await memoryStore()
    await rejectedArgument(() => meta.set(1 as never, 1), 'name')
    await rejectedArgument(() => meta.set('a\ud800', 1), 'name')
    await rejectedArgument(() => meta.get(undefined as never), 'name')
    await rejectedArgument(() => meta.set('a', { b: [1n] }), 'value.b[0]')
    const large = 'x'.repeat(48 << 20)
    await rejected(() => meta.set('a', large), 'ERR_LIMIT_EXCEEDED', { argument: 'value' })
    refusedArgument(() => meta.list({ prefx: 'a' } as never), 'options.prefx')
    expect(await meta.list().toArray()).toEqual([])
  })

  test('can be read while another opener writes', async () => {
    const folder = temporaryFolder()
    const writer = await openStore(folder)
    const reader = await openStore(folder, { readOnly: true })
    expect(await reader.meta.get('a')).toBeUndefined()
    await writer.meta.set('a', 1)
    expect(await reader.meta.get('a')).toBe(1)
    await rejected(() => reader.meta.set('a', 2), 'ERR_READ_ONLY')
  })

  test('rejects with ERR_STATE_LOST what may have been lost, until it is set again', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append({ entity: 'a', fact: 'f' })
    await store.meta.set('a', 1)
    await store.close()
    rmSync(join(folder, 'state'), { recursive: true })
    const again = await openStore(folder)
    await rejected(() => again.meta.get('a'), 'ERR_STATE_LOST', { lost: 'a' })
    expect((await again.append({ entity: 'a', fact: 'f' })).version).toBe(1)
    await again.meta.set('a', 2)
    expect(await again.meta.get('a')).toBe(2)
    await rejected(() => again.meta.get('b'), 'ERR_STATE_LOST', { lost: 'b' })
  })
})
