// Runs before each test file. A hook at the top of another helper would reach only the first file of a process.
import { afterAll, afterEach, beforeEach, vi } from 'vitest'
import { closeStores, removeFolders, runEndings } from './cleanup.js'
import { failOnWarnings } from './warnings.js'

// No test may use a developer's AWS account, or ask a metadata service for credentials.
for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) delete process.env[name]
process.env.AWS_EC2_METADATA_DISABLED = 'true'

// Some warnings appear once per process, which would make a file depend on those that ran before it.
Reflect.deleteProperty(globalThis, Symbol.for('tetralog.warned'))

failOnWarnings()
afterAll(() => void vi.unstubAllEnvs().useRealTimers().restoreAllMocks().clearAllMocks())
afterEach(closeStores)
afterEach(runEndings, 60_000)
// It runs after the test's own hooks, which end the servers that watch files in these folders.
beforeEach(({ onTestFinished }) => onTestFinished(removeFolders))
