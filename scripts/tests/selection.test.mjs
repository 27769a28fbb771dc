import { expect, test } from 'vitest'
import config from '../../vitest.config.js'
import { PROJECTS } from './selection.mjs'

test('a test command runs each project of vitest that has tests', () => {
  const withTests = config.test.projects.filter(({ test }) => test.include.length > 0)
  const configured = withTests.map(({ test }) => test.name)
  expect(Object.values(PROJECTS).flat().sort()).toEqual(configured.sort())
})
