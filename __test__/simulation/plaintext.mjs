// Looks for the values that are encrypted, in everything that leaves a process: files, journal entries, output and errors.
import assert from 'node:assert/strict'
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { PLAINTEXT } from './domain.mjs'
import { contentOf } from './files.mjs'

/** Envelopes, exports and saved errors use base64, in which a text has three spellings, depending on its offset. */
const SPELLINGS = [
  PLAINTEXT,
  ...[0, 1, 2].map((skipped) => btoa(PLAINTEXT.slice(skipped, skipped + 9))),
]

/** Throws if a string or a buffer has a plaintext. */
export function assertNoPlaintext(content, where) {
  for (const spelling of SPELLINGS) {
    const at = content.indexOf(spelling)
    if (at === -1) continue
    assert.fail(`A plaintext is in ${where}: ${content.slice(Math.max(0, at - 200), at + 50)}`)
  }
}

/** Looks at all that a logger could print: the message, the stack, the members and the causes. */
export function assertNoPlaintextInError(error) {
  const all = { depth: null, maxArrayLength: null, maxStringLength: null, showHidden: true }
  assertNoPlaintext(inspect(error, all), `an error with the code ${error.code}`)
}

export function assertNoPlaintextInFile(path) {
  assertNoPlaintext(contentOf(path), path)
}

export function assertNoPlaintextBelow(folder) {
  for (const name of readdirSync(folder, { recursive: true })) {
    const path = join(folder, name)
    assertNoPlaintext(path, 'the name of a file')
    if (lstatSync(path).isFile()) assertNoPlaintextInFile(path)
  }
}

/** The reasons for which an erasure may be incomplete, although it has found nothing readable. An outage leaves it `unchecked`. */
const HARMLESS = [
  'bucket',
  'journal',
  'limitedToken',
  'needsCompaction',
  'savedStates',
  'setAside',
  'tables',
  'unchecked',
]

/** Erases a subject, and throws if that has found any of its data readable. */
export async function checkedErase(store, subject, options) {
  const erased = await store.erase(subject, options)
  assert.deepEqual(erased.reasons?.filter(({ code }) => !HARMLESS.includes(code)) ?? [], [])
  return erased
}
