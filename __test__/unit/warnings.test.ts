import { describe, test } from 'vitest'
import { warn } from '../../src/base/warnings.js'
import { allowWarnings } from '../helpers/warnings.js'

test('an allowed warning passes', () => {
  allowWarnings('TETRALOG_ONE')
  warn('TETRALOG_ONE', 'allowed')
})

test.fails('the same warning fails the next test', () => warn('TETRALOG_ONE', 'unexpected'))

describe('a suite', () => {
  allowWarnings('TETRALOG_ONE')
  test('allows a warning for its tests', () => warn('TETRALOG_ONE', 'allowed'))
  test.fails('allows no other code', () => warn('TETRALOG_TWO', 'unexpected'))
})

test.fails('the warning fails a test after that suite', () => warn('TETRALOG_ONE', 'unexpected'))
