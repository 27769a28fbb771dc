// @ts-check
// Addresses of views. They follow the #, so the page works under any path, and no filter reaches a proxy's log.

/** @typedef {Record<string, string | number | undefined>} Values */

/** The filters that also apply to the live view. */
export const LIVE_FILTERS = /** @type {const} */ ([
  'entity',
  'fact',
  'scope',
  'tag',
  'payload',
  'metadata',
])
export const FILTERS = /** @type {const} */ ([...LIVE_FILTERS, 'id', 'since', 'until', 'asOf'])

/** @typedef {(typeof FILTERS)[number]} FilterName */

export function here() {
  const [, path = '', query = ''] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash) ?? []
  return { path, query: new URLSearchParams(query) }
}

/**
 * Returns a copy of a query with some parameters replaced. `undefined` removes a parameter.
 * @param {URLSearchParams | undefined} query
 * @param {Values} values
 */
export function changed(query, values) {
  const copy = new URLSearchParams(query)
  for (const [name, value] of Object.entries(values)) {
    if (value === undefined) copy.delete(name)
    else copy.set(name, String(value))
  }
  return copy
}

/**
 * @param {string} path
 * @param {Values} [values]
 * @param {URLSearchParams} [query] Existing parameters, to which the values are added.
 */
export function to(path, values = {}, query = undefined) {
  // Colons and slashes stay unescaped: most names have them, and people read these addresses.
  const text = String(changed(query, values)).replace(/%3A|%2F/g, decodeURIComponent)
  return text === '' ? `#/${path}` : `#/${path}?${text}`
}

/**
 * @param {URLSearchParams} query
 * @param {readonly string[]} [names] The filters to keep. `entity` also keeps `entityGlob`, and so on.
 */
export function filtersOf(query, names = FILTERS) {
  return new URLSearchParams(
    [...query].filter(([name]) => names.includes(name.replace(/Glob$/, ''))),
  )
}

/**
 * Navigates to a view, or reloads it if it is the current one.
 * @param {string} address
 */
export function go(address) {
  const before = location.href
  location.hash = address
  if (location.href === before) showAgain()
}

export function showAgain() {
  dispatchEvent(new HashChangeEvent('hashchange'))
}
