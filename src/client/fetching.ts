// Hides the differences between implementations of `fetch()`.

/** Applies the timeout of an attempt to one of its steps. */
export type Watch = <T>(step: Promise<T>) => Promise<T>

/**
 * Returns the option that keeps a request out of caches, such as that of Next.js 14. It is left out where it would
 * break the request: earlier versions of workerd reject it, and React Native adds a parameter to the URL.
 */
export function uncached(url: string): object {
  // A browser obeys the server's Cache-Control, and the option would make Chromium repeat each CORS preflight.
  if ('isSecureContext' in globalThis) return {}
  const option = { cache: 'no-store' } as object
  try {
    return typeof Request === 'function' && new Request(url, option).url.includes('?') ? {} : option
  } catch {
    return {}
  }
}

export const hasStream = (response: Response): boolean =>
  typeof response.body?.getReader === 'function'

/** Yields the text of a response as it arrives, or all at once if the response has no stream. */
export async function* textsOf(response: Response, watched: Watch): AsyncGenerator<string, void> {
  if (!hasStream(response)) {
    yield await watched(response.text())
    return
  }
  const reader = (response.body as ReadableStream).getReader()
  const decoder = new TextDecoder()
  for (;;) {
    const { done, value } = await watched(reader.read())
    if (done) return
    yield decoder.decode(value, { stream: true })
  }
}
