import { expect, test } from 'vitest'
import config from '../../vitest.config.js'
import { LEFT_OUT } from '../systems/left-out.mjs'
import { testFiles, vitestArguments } from './vitest.mjs'

const argumentsOn = (system, selection) =>
  vitestArguments(system, { projects: ['default'], ...selection }, 'report.json')

test('nothing is left out on Linux with glibc', () => {
  for (const system of ['linux-x64-gnu', 'linux-arm64-gnu'])
    expect(argumentsOn(system).join(' ')).not.toMatch(/\.test\.|--tags-filter|--testNamePattern/)
})

test('on Windows, every test file runs that is not named as left out', () => {
  const all = config.test.projects[0].test.include
  const passed = argumentsOn('win32-x64-msvc')
  const named = LEFT_OUT.filter(({ systems }) => systems.includes('win32-x64-msvc'))
  expect(all.filter((path) => !passed.includes(path)).sort()).toEqual(
    named.flatMap(({ files = [] }) => files).sort(),
  )
  // Windows allows 32,767 characters in a command, and Node.js adds its own path and quotes.
  expect(passed.join(' ').length).toBeLessThan(30_000)
})

test('every file that is left out exists', () => {
  expect(testFiles()).toEqual(expect.arrayContaining(LEFT_OUT.flatMap(({ files = [] }) => files)))
})

test('a Mac runs the slow tests, but not those that need the addon with faults', () => {
  expect(argumentsOn('darwin-arm64', { tagged: true })).toContain(
    '--tags-filter=(slow or faults) and not faults',
  )
})
