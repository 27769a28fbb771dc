// Records of a consumer's keys, which stores keep from one version to the next.
import { expect, test } from 'vitest'
import type { KeyRecord } from '../../../src/consumers/state/key.js'
import { encodeKey, listKeys } from '../../../src/consumers/state/records.js'
import type { StateLog } from '../../../src/core/state/state-log.js'

const stored = {
  position: 3,
  attempts: 4,
  counted: 2,
  error: 'down',
  failedAt: 5,
  dueAt: 6,
  isAlone: true,
  hadSecondChance: false,
  since: 'a',
}

test('a key that the first version has set aside is read, and written with the same names', async () => {
  const value = Buffer.from(JSON.stringify(stored))
  const find = async function* () {
    yield [{ name: 'c\0order:1', value }]
  }
  const read = async (since: string) => {
    for await (const page of listKeys({ find } as unknown as StateLog, 'c', since)) return page
    return []
  }
  const [[key, record] = []] = await read('a')
  expect([key, record]).toEqual([
    'order:1',
    expect.objectContaining({ counted: 2, isAlone: true, position: 3 }),
  ])
  expect(JSON.parse(Buffer.from(encodeKey(record as KeyRecord, 'a')).toString())).toEqual(stored)
  expect(await read('b')).toEqual([])
})
