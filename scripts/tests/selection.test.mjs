import { expect, test } from 'vitest'
import config from '../../vitest.config.js'
import { PROJECTS } from './selection.mjs'

test('a test command runs each project of vitest', () => {
  const configured = config({ mode: 'test' }).test.projects.map(({ test }) => test.name)
  expect(Object.values(PROJECTS).flat().sort()).toEqual(configured.sort())
})
