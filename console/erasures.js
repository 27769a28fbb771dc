// @ts-check
// The badges of encrypted events. A badge changes to "erased" once the server reports that its subject is erased.
import { getJson } from './api.js'
import { subjectOf } from './envelope.js'
import { badge } from './parts.js'

/** @import { StoredEvent } from './api.js' */

/** This many subjects of the maximum length fit into a URL that proxies accept. */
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
  // Waits until the other rows of the page exist, so that they share requests.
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
    // Bounds the queue: the live view can replace rows faster than their subjects are looked up.
    waiting = erased === null ? [] : waiting.slice(-1000)
  }
  isAsking = false
}
