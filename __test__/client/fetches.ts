// Replaces the global `fetch()` for one test.
import { onTestFinished } from 'vitest'

type Replacement = (
  send: () => Promise<Response>,
  path: string,
  init: RequestInit,
) => Promise<unknown>

export function interceptFetch(replacement: Replacement): void {
  const original = fetch
  globalThis.fetch = ((url: string, init: RequestInit) =>
    replacement(() => original(url, init), new URL(url).pathname, init)) as typeof fetch
  onTestFinished(() => {
    globalThis.fetch = original
  })
}

/** Loses the next response from a path. The client learns of that after `meanwhile` has run. */
export function loseResponse(ending: string, meanwhile?: () => Promise<unknown>): void {
  let isLost = false
  interceptFetch(async (send, path) => {
    const response = await send()
    if (isLost || !path.endsWith(ending)) return response
    isLost = true
    await response.text()
    await meanwhile?.()
    throw new TypeError('fetch failed')
  })
}
