import assert from 'node:assert/strict'
import { expect, test } from 'vitest'
import { Store } from '../../../index.js'
import { Outcomes } from '../../../src/core/append/receipt.js'
import { packOutcomes } from '../../helpers/packed.js'

test('receipts have their numbers, and the last version of each entity', () => {
  const outcomes = new Outcomes(
    packOutcomes([
      { sequence: 1, count: 2, position: 5, lastPosition: 6, version: 0, lastVersion: 1 },
      {
        sequence: 2,
        status: 1,
        count: 3,
        position: 7,
        lastPosition: 9,
        version: 2,
        lastVersion: 3,
        versions: [2, 0, 3],
      },
      { sequence: 3, count: 0, position: -1, lastPosition: -1, version: -1, lastVersion: -1 },
    ]),
  )
  expect(outcomes.sequence).toBe(1)
  expect(outcomes.receipt('a')).toEqual({
    position: 5,
    lastPosition: 6,
    version: 0,
    lastVersion: 1,
    count: 2,
    duplicate: false,
    versions: new Map([['a', 1]]),
  })
  outcomes.next()
  expect(outcomes.receipt(['a', 'b', 'a'])).toMatchObject({
    duplicate: true,
    versions: new Map([
      ['a', 3],
      ['b', 0],
    ]),
  })
  outcomes.next()
  expect(outcomes.receipt('')).toMatchObject({ count: 0, position: -1, versions: new Map() })
  outcomes.next()
  expect(outcomes.atEnd).toBe(true)
})

test('a receipt has its versions in JSON, and otherwise equals a plain object with a plain Map', async () => {
  const store = await Store.memory()
  const one = await store.append({ entity: 'a', fact: 'f' })
  const two = await store.append(['a', 'b'].map((entity) => ({ entity, fact: 'f' })))
  for (const [receipt, numbers, versions] of [
    [one, [0, 0, 0, 0, 1], { a: 0 }],
    [two, [1, 2, 1, 0, 2], { a: 1, b: 0 }],
  ] as const) {
    const [position, lastPosition, version, lastVersion, count] = numbers
    const plain = { position, lastPosition, version, lastVersion, count, duplicate: false }
    assert.deepEqual(JSON.parse(JSON.stringify(receipt)), { ...plain, versions })
    assert.deepEqual(JSON.parse(JSON.stringify({ ...receipt })), { ...plain, versions })
    const expected = { ...plain, versions: new Map(Object.entries(versions)) }
    assert.deepEqual(receipt, expected)
    assert.deepEqual(structuredClone(receipt), expected)
    expect(receipt).toStrictEqual(expected)
    // Test runners call toJSON() without a key to show a value.
    expect((receipt.versions as unknown as { toJSON(): unknown }).toJSON()).toBe(receipt.versions)
  }
})

test('a failed outcome has its error', () => {
  const outcomes = new Outcomes(
    packOutcomes([
      {
        sequence: 1,
        error: {
          code: 'ERR_ID_CONFLICT',
          message: 'ü',
          written: false,
          entity: 'e',
          id: 'i',
          index: 0,
        },
      },
    ]),
  )
  expect(outcomes.failed).toBe(true)
  expect(outcomes.error()).toMatchObject({ code: 'ERR_ID_CONFLICT', message: 'ü', index: 0 })
})
