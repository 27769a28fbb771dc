// An event that a consumer or subscription leaves unhandled causes a warning, unless the program is told otherwise.

import { expect, test } from 'vitest'
import { PermanentError } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'
import { nextWarning, warningsOf } from '../helpers/warnings.js'

const FAILED = 'TETRALOG_HANDLER_FAILED'

async function withJobs(entities = ['a', 'b', 'c']) {
  const store = await memoryStore()
  await store.append(entities.map((entity) => ({ entity, fact: 'job' })))
  return store
}

test.each([
  [{}, [false, true]],
  [{ onRetry() {} }, [true]],
  [{ onRetry() {}, distribute: true }, [true]],
  [{ onRetry() {}, onParked() {} }, []],
])('the first parking warns unless onParked is set: %o', async (options, expected) => {
  const store = await withJobs()
  const warnings = await warningsOf(FAILED, async () => {
    const consumer = await store.consume(
      'c',
      {},
      (_, { attempt }) => {
        throw attempt === 1 ? new Error('later') : new PermanentError('never')
      },
      { from: 'start', retryDelayMs: [1, 1], ...options },
    )
    await consumer.upTo()
  })
  expect(warnings.map((message) => message.includes('is parked'))).toEqual(expected)
})

test('a pull consumer warns once of exhausted attempts, but not of a requested parking', async () => {
  const { consumers } = await withJobs()
  await consumers.create('c', {}, { from: 'start', attempts: 1 })
  const retry = (await consumers.receive('c')).map(({ lease }) => lease)
  const park = retry.splice(0, 1)
  expect(await warningsOf(FAILED, () => consumers.settle('c', { park }))).toEqual([])
  expect(await warningsOf(FAILED, () => consumers.settle('c', { retry }))).toEqual([
    expect.stringContaining('position 1. All its attempts have failed.'),
  ])
})

test.each([
  ['lease expired', { attempts: 1, leaseMs: 100 }],
  ['no valid due time', { due: { at: 'payload.at' } }],
])('a pull consumer warns of a parked event: %s', async (reason, options) => {
  const { consumers } = await withJobs()
  const warning = nextWarning(FAILED)
  await consumers.create('c', {}, { from: 'start', ...options })
  await consumers.receive('c')
  expect(await warning).toContain(reason)
})
