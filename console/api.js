// @ts-check
// Calls of the server's HTTP API, by addresses relative to the page.
import { membersOf } from './json.js'

/** @import { EventJson } from '../src/types/events.js' */
/** @import { Damage, StoreStats } from '../src/types/store.js' */
/** @typedef {StoreStats & { id: string, readOnly: boolean, damage?: Damage[], tombstones: number }} Stats */
/** @typedef {'read' | 'append' | 'admin'} Right */
/**
 * An event with the JSON of payload and metadata as text, because parsing would round long numbers.
 * @typedef {Omit<EventJson, 'payload' | 'metadata'> & {
 *   payload: string | undefined, metadata: string | undefined, payloadIs?: string, metadataIs?: string
 * }} StoredEvent
 */

/** A page of events ends early after this many characters: a single payload may have 48 MiB. */
const PAGE_CHARACTERS = 8_000_000
const SEND_TIMEOUT_MS = 60_000
/** Begins the last line of a list that failed part of the way through. */
const PROBLEM_LINE = '{"problem":'

/** An error response of the server. Status 0 means that there was no response. */
export class Problem extends Error {
  /** Whether the request may have changed the store all the same. */
  mayHaveActed = false

  /**
   * @param {number} status
   * @param {string} detail
   * @param {{ code?: string, reason?: string, written?: boolean | 'unknown' }} [fields]
   */
  constructor(status, detail, { code, reason, written } = {}) {
    super(detail)
    this.status = status
    this.code = code
    this.reason = reason
    this.written = written
  }
}

/** @param {string} json The body of an error response. */
export function problemOf(json) {
  const { status, detail, ...fields } = JSON.parse(json)
  return new Problem(status, detail, fields)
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
export function isDamage(error) {
  return error instanceof Problem && error.code === 'ERR_CORRUPT'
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
  const { detail, ...fields } = await response.json().catch(() => ({}))
  throw new Problem(
    response.status,
    detail ?? `The server responded with status ${response.status}.`,
    fields,
  )
}

/** @param {Response} response */
const textOf = (response) =>
  response.text().catch(() => {
    throw noResponse()
  })

/**
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {RequestCredentials} [credentials]
 */
export async function getText(path, signal, credentials = 'same-origin') {
  return textOf(await request(path, { signal, credentials }))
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
 * Sends a request that changes nothing, such as a dry run, and returns its result.
 * @param {'POST' | 'DELETE'} method
 * @param {string} path
 * @param {object} [body]
 */
export async function ask(method, path, body) {
  const content = body && {
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json' },
  }
  const signal = AbortSignal.timeout(SEND_TIMEOUT_MS)
  return JSON.parse((await textOf(await request(path, { method, signal, ...content }))) || '{}')
}

/**
 * Sends a request that changes something, and returns its result.
 * @type {typeof ask}
 */
export const send = (method, path, body) =>
  ask(method, path, body).catch((error) => {
    // Only a refusal proves that nothing has happened. A proxy's error says nothing about the server.
    if (error instanceof Problem && (error.status === 0 || error.status >= 500))
      error.mayHaveActed = error.written !== false
    throw error
  })

/**
 * @param {string} path
 * @param {AbortSignal} signal
 */
async function* linesOf(path, signal) {
  const { body } = await request(path, { signal, headers: { prefer: 'problem-line' } })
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
        const line = partialLine + piece
        if (line.startsWith(PROBLEM_LINE)) throw problemOf(line.slice(PROBLEM_LINE.length, -1))
        yield line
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
