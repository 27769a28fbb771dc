// @ts-check
// Calls of the server's HTTP API, by addresses relative to the page.
import { membersOf } from './json.js'

/** @import { EventJson } from '../src/types/events.js' */
/** @import { Damage, StoreStats } from '../src/types/store.js' */
/** @typedef {StoreStats & { id: string, readOnly: boolean, damage?: Damage[] }} Stats */
/** @typedef {'read' | 'append' | 'admin'} Right */
/**
 * An event with the JSON of payload and metadata as text, because parsing would round long numbers.
 * @typedef {Omit<EventJson, 'payload' | 'metadata'> & {
 *   payload: string | undefined, metadata: string | undefined, payloadIs?: string, metadataIs?: string
 * }} StoredEvent
 */

/** A page of events ends early after this many characters: a single payload may have 48 MiB. */
const PAGE_CHARACTERS = 8_000_000

/** An error response of the server. Status 0 means that there was no response. */
export class Problem extends Error {
  /**
   * @param {number} status
   * @param {string} detail
   * @param {string} [code]
   */
  constructor(status, detail, code) {
    super(detail)
    this.status = status
    this.code = code
  }
}

const noResponse = () => new Problem(0, 'The server did not respond.')

/**
 * Whether an error may be transient. A proxy answers 502 to 504 for a server that is unavailable.
 * @param {unknown} error
 */
export function isOutage(error) {
  return error instanceof Problem && [0, 502, 503, 504].includes(error.status)
}

/** @param {unknown} error */
export function needsToken(error) {
  return error instanceof Problem && error.status === 401
}

/**
 * @param {string} path
 * @param {RequestInit} init
 */
async function request(path, init) {
  const response = await fetch(path, { cache: 'no-store', ...init }).catch(() => {
    throw noResponse()
  })
  if (response.ok) return response
  const { detail, code } = await response.json().catch(() => ({}))
  throw new Problem(
    response.status,
    detail ?? `The server responded with status ${response.status}.`,
    code,
  )
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {RequestCredentials} [credentials]
 */
export async function getText(path, signal, credentials = 'same-origin') {
  const response = await request(path, { signal, credentials })
  return response.text().catch(() => {
    throw noResponse()
  })
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {RequestCredentials} [credentials]
 */
export async function getJson(path, signal, credentials) {
  return JSON.parse(await getText(path, signal, credentials))
}

/**
 * @param {'POST' | 'DELETE'} method
 * @param {string} path
 * @param {object} [body]
 */
export async function send(method, path, body) {
  const content = body && {
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json' },
  }
  return request(path, { method, ...content })
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 */
async function* linesOf(path, signal) {
  const { body } = await request(path, { signal })
  if (body === null) return
  const reader = body.pipeThrough(new TextDecoderStream()).getReader()
  try {
    let partialLine = ''
    for (;;) {
      const { done, value } = await reader.read().catch(() => {
        throw noResponse()
      })
      if (done) return
      const pieces = value.split('\n')
      const rest = pieces.pop()
      for (const piece of pieces) {
        yield partialLine + piece
        partialLine = ''
      }
      partialLine += rest
    }
  } finally {
    reader.cancel().catch(() => {})
  }
}

/**
 * Reads entities, facts, scopes or tags.
 * @param {keyof typeof NAME_OF} kind
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 * @returns {Promise<Name[]>}
 */
export async function getNames(kind, query, signal) {
  const names = []
  for await (const line of linesOf(`${kind}?${query}`, signal)) {
    const row = JSON.parse(line)
    names.push({ ...row, name: row[NAME_OF[kind]] })
  }
  return names
}

/** @typedef {{ name: string, events: number, position?: number }} Name */

export const NAME_OF = /** @type {const} */ ({
  entities: 'entity',
  facts: 'fact',
  scopes: 'scope',
  tags: 'tag',
})

/**
 * Reads a page of events, and reports whether more follow.
 * @param {URLSearchParams} query
 * @param {number} limit
 * @param {AbortSignal} signal
 */
export async function getEvents(query, limit, signal) {
  const asked = new URLSearchParams([...query, ['limit', String(limit + 1)]])
  /** @type {StoredEvent[]} */
  const events = []
  let characters = 0
  for await (const line of linesOf(`events?${asked}`, signal)) {
    if (events.length === limit || characters > PAGE_CHARACTERS) return { events, hasMore: true }
    characters += line.length
    events.push(eventOf(line))
  }
  return { events, hasMore: false }
}

/**
 * @param {string} line
 * @returns {StoredEvent}
 */
export function eventOf(line) {
  const { payload, metadata, ...fields } = Object.fromEntries(membersOf(line))
  const values = Object.entries(fields).map(([name, json]) => [name, JSON.parse(json)])
  return { ...Object.fromEntries(values), payload, metadata }
}
