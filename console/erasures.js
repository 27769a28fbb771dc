// @ts-check
// The marks of encrypted events. One says "erased" as soon as the server has asked the vault.
import { getJson } from './api.js'
import { subjectOf } from './envelope.js'
import { badge } from './parts.js'

/** @import { StoredEvent } from './api.js' */

/** So many of the longest subjects fit into the address that a proxy takes. */
const SUBJECTS_AT_ONCE = 10
const TIMEOUT_MS = 10_000

/** @type {{ subject: string, mark: HTMLElement }[]} */
let waiting = []
let isAsking = false

/**
 * Returns which of the given subjects are erased; null if the server cannot determine that.
 * @param {string[]} subjects
 * @returns {Promise<string[] | null>}
 */
export function erasedAmong(subjects) {
  const query = new URLSearchParams(subjects.map((subject) => ['subject', subject]))
  return getJson(`erasures?${query}`, AbortSignal.timeout(TIMEOUT_MS)).then(
    ({ erased }) => erased,
    () => null,
  )
}

/** @param {StoredEvent} event */
export function encryptionMark(event) {
  const [mark, subject] = [badge('encrypted', 'plain'), subjectOf(event)]
  if (subject !== undefined) waiting.push({ subject, mark })
  if (!isAsking) void ask()
  return mark
}

async function ask() {
  isAsking = true
  // Lets the other rows of the page be made.
  await new Promise((resolve) => setTimeout(resolve))
  while (waiting.length > 0) {
    const subjects = [...new Set(waiting.map(({ subject }) => subject))].slice(-SUBJECTS_AT_ONCE)
    const asked = waiting.filter(({ subject }) => subjects.includes(subject))
    waiting = waiting.filter(({ subject }) => !subjects.includes(subject))
    const erased = await erasedAmong(subjects)
    for (const { subject, mark } of asked) {
      if (!erased?.includes(subject)) continue
      mark.textContent = 'erased'
      mark.className = 'badge warning'
    }
    // The live view drops rows faster than they could be asked for.
    waiting = erased === null ? [] : waiting.slice(-1000)
  }
  isAsking = false
}
