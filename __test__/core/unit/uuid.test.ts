// UUIDs that are made from text or time.
import { expect, test, vi } from 'vitest'
import { Store, uuidFrom, uuidV7 } from '../../../index.js'
import { dateNow } from '../../../src/core/loop/platform.js'

vi.mock(import('../../../src/core/loop/platform.js'), async (original) => ({
  ...(await original()),
  dateNow: vi.fn(Date.now),
}))

test('a text gives the UUID that other languages make of it', () => {
  // uuid.uuid5(uuid.UUID('6f0b8f2c-5a3d-4e0c-9b1f-7d2a4c6e8135'), text) in Python.
  expect(uuidFrom('req-17')).toBe('a282ca78-47fd-5e93-a4db-db9024ad5312')
  expect(uuidFrom('order-17 é')).toBe('de96b124-30e4-5e64-ad75-688cb5bafdbb')
})

test.each([undefined, null, '', 17, ['a'], '\ud800'])(
  'no UUID is made of %j, which others could have too',
  (text) => {
    expect(() => uuidFrom(text as string)).toThrow(
      expect.objectContaining({ code: 'ERR_INVALID_ARGUMENT', argument: 'text' }),
    )
  },
)

test('an id that is no UUID is refused with the way to make one', async () => {
  const store = await Store.memory()
  const event = { entity: 'order:17', fact: 'placed' }
  await expect(store.append({ ...event, id: 'order-17' })).rejects.toThrow('uuidFrom()')
  await store.append({ ...event, id: uuidFrom('order-17') })
  expect((await store.append({ ...event, id: uuidFrom('order-17') })).duplicate).toBe(true)
  await store.close()
})

test('UUIDs of version 7 begin with the time, and sort although it stands still or goes back', () => {
  const made = [0x0200_0000_0000, 0x0100_0000_0000, 0x0300_0000_0000].flatMap((ms) => {
    vi.mocked(dateNow).mockReturnValue(ms)
    return Array.from({ length: 5000 }, uuidV7)
  })
  vi.mocked(dateNow).mockReset()
  const form = /^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/
  expect(made.filter((id, nth) => !form.test(id) || id <= (made[nth - 1] ?? ''))).toEqual([])
  expect([made[0]?.slice(0, 13), made[10_000]?.slice(0, 13)]).toEqual([
    '02000000-0000',
    '03000000-0000',
  ])
})
