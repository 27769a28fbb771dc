import { describe, test } from 'vitest'
import { warn } from '../../../src/core/health/warnings.js'
import { allowWarnings } from '../../helpers/warnings.js'

test('an allowed warning passes', () => {
  allowWarnings('TETRALOG_BUG')
  warn('TETRALOG_BUG', 'allowed')
})

test.fails('the same warning fails the next test', () => warn('TETRALOG_BUG', 'unexpected'))

describe('a suite', () => {
  allowWarnings('TETRALOG_BUG')
  test('allows a warning for its tests', () => warn('TETRALOG_BUG', 'allowed'))
  test.fails('allows no other code', () => warn('TETRALOG_HANDLER_FAILED', 'unexpected'))
})

test.fails('the warning fails a test after that suite', () => warn('TETRALOG_BUG', 'unexpected'))
