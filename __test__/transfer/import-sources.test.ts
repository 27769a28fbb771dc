// An import stores what its source has yielded, although it appends that later.
import { expect, test } from 'vitest'
import { memoryStore } from '../helpers/stores.js'

function* reusing() {
  const [clock, bytes] = [new Date(0), Buffer.alloc(1)]
  const event = {
    entity: 'a',
    fact: 'f',
    clock,
    tags: [''],
    payload: { list: [0] },
    metadata: bytes,
  }
  for (const n of [1, 2, 3]) {
    clock.setTime(n)
    bytes[0] = n
    event.tags[0] = `t${n}`
    event.payload.list[0] = n
    yield event
  }
}

async function* slowly<T>(items: Iterable<T>) {
  yield* items
}

test.each([
  ['a generator', reusing],
  ['an asynchronous generator', () => slowly(reusing())],
])('%s may change the objects that it has yielded', async (_, source) => {
  const store = await memoryStore()
  expect(await store.import(source())).toEqual({ events: 3, skipped: 0 })
  expect(await store.all().toArray()).toMatchObject(
    [1, 2, 3].map((n) => ({
      occurredAt: new Date(n),
      tags: [`t${n}`],
      payload: { list: [n] },
      metadata: Uint8Array.of(n),
    })),
  )
})

test('a generator may read each piece of a file into the same buffer', async () => {
  const payloads = ['1', '2', '3'].map((digit) => digit.repeat(300))
  const lines = payloads.map((payload) => JSON.stringify({ entity: 'a', fact: 'f', payload }))
  function* pieces(file: Buffer, buffer: Buffer) {
    for (let at = 0; at < file.length; at += buffer.length)
      yield buffer.subarray(0, file.copy(buffer, 0, at))
  }
  const store = await memoryStore()
  await store.import(slowly(pieces(Buffer.from(lines.join('\n')), Buffer.alloc(100))))
  expect((await store.all().toArray()).map(({ payload }) => payload)).toEqual(payloads)
})
