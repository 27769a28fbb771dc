import { expect, test } from 'vitest'
import { LAYOUTS_VERSION } from '../../src/native/layouts.js'
import { VERSION } from '../../src/rpc/messages.js'

test('the version of the link is raised with that of the layouts that cross it', () => {
  expect(VERSION).toBeGreaterThanOrEqual(LAYOUTS_VERSION)
})
