// States that a snapshot would change.
import { expect, test } from 'vitest'
import { serialiseState } from '../../../src/folds/serialising.js'

test('a state with a non-enumerable member is not serialised', () => {
  const counter = Object.defineProperty({ n: 1 }, 'hidden', { value: 1, writable: true })
  for (const state of [counter, { counters: [counter] }])
    expect(() => serialiseState(state)).toThrow("the non-enumerable member 'hidden'")
})
