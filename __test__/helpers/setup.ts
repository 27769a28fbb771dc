// Runs before each test file. A hook at the top of another helper would reach only the first file of a process.
import { afterEach } from 'vitest'
import { cleanUp } from './cleanup.js'
import { failOnWarnings } from './warnings.js'

failOnWarnings()
afterEach(cleanUp)
