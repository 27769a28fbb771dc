// @ts-check
// Payloads and metadata: JSON, text or bytes.
import { h } from './dom.js'
import { isEncrypted, subjectOf } from './envelope.js'
import { size, visible } from './format.js'
import { laidOut, piecesOf } from './json.js'

/** @import { StoredEvent } from './api.js' */
/** @typedef {{ kind: 'json' | 'text' | 'bytes', json: string }} Content `json` has the same form as in an export. */

const SHOWN_CHARACTERS = 50_000
const SHOWN_BYTES = 1024
const PREVIEW_CHARACTERS = 240
const [BYTES_START, BYTES_END] = ['{"base64":"', '"}']

/**
 * @param {StoredEvent} event
 * @returns {Content | undefined}
 */
export function payloadOf({ payload: json, payloadIs, contentType }) {
  if (json === undefined) return undefined
  if (payloadIs === 'bytes') return { kind: 'bytes', json }
  if (/^[^;]*[/+]json\s*(;|$)/i.test(contentType)) return { kind: 'json', json }
  return { kind: json.startsWith('"') ? 'text' : 'bytes', json }
}

/**
 * @param {StoredEvent} event
 * @returns {Content | undefined}
 */
export function metadataOf({ metadata: json, metadataIs }) {
  if (json === undefined) return undefined
  return { kind: metadataIs !== 'json' && json.startsWith(BYTES_START) ? 'bytes' : 'json', json }
}

/** @param {Content} content */
const base64Of = ({ json }) => json.slice(BYTES_START.length, -BYTES_END.length)
/** @param {string} base64 */
const decoded = (base64) => Uint8Array.from(atob(base64), (one) => one.charCodeAt(0))

/** @param {Content} content */
export function textOf({ kind, json }) {
  return kind === 'text' ? String(JSON.parse(json)) : json
}

/** @param {Content} content */
export function blobOf(content) {
  const stored = content.kind === 'bytes' ? decoded(base64Of(content)) : textOf(content)
  // With its own content type, a browser might execute the content.
  return new Blob([stored], { type: 'application/octet-stream' })
}

/** @param {Content} content */
export function lengthOf(content) {
  if (content.kind !== 'bytes') return blobOf(content).size
  const base64 = base64Of(content)
  return (base64.length / 4) * 3 - (base64.endsWith('==') ? 2 : base64.endsWith('=') ? 1 : 0)
}

/**
 * Returns the beginning of a payload, for one line.
 * @param {StoredEvent} event
 */
export function preview(event) {
  const content = payloadOf(event)
  if (content === undefined) return ''
  const subject = isEncrypted(event) ? subjectOf(event) : undefined
  if (subject !== undefined) return visible(`for ${subject}`)
  if (content.kind === 'bytes') return visible(`${size(lengthOf(content))} of ${event.contentType}`)
  if (content.kind === 'text') return visible(textOf(content).slice(0, PREVIEW_CHARACTERS))
  const pieces = [...piecesOf(content.json.slice(0, PREVIEW_CHARACTERS))]
  return pieces.map(([piece, at], nth) => {
    if (pieces[nth + 1]?.[0] === ':') return h('i', {}, visible(piece.slice(1, -1)), ': ')
    const isOuter = content.json[0] === '{' && (at === 0 || at === content.json.length - 1)
    if (piece === ':' || (isOuter && pieces.length > 2)) return undefined
    return piece === ',' ? ', ' : visible(piece)
  })
}

/**
 * Shows a payload or metadata in full, up to a size that a page can still render.
 * @param {Content} content
 */
export function inFull(content) {
  if (content.kind === 'bytes') {
    const first = decoded(base64Of(content).slice(0, SHOWN_BYTES * 2)).subarray(0, SHOWN_BYTES)
    return [h('pre', { class: 'bytes' }, dump(first)), lengthOf(content) > SHOWN_BYTES && cut()]
  }
  const text = textOf(content)
  const first = text.slice(0, SHOWN_CHARACTERS)
  const shown = content.kind === 'text' ? visible(first.replaceAll('\r\n', '\n')) : coloured(first)
  return [h('pre', {}, shown), text.length > first.length && cut()]
}

const cut = () =>
  h('p', { class: 'card-foot' }, 'Only the beginning is shown. Download it to see the rest.')

/** @param {string} json */
function coloured(json) {
  return [...laidOut(json)].map(([text, kind]) =>
    kind === undefined ? text : h('span', { class: `json-${kind}` }, visible(text)),
  )
}

/** @param {Uint8Array} bytes */
function dump(bytes) {
  const width = matchMedia('(width < 50rem)').matches ? 8 : 16
  const lines = []
  for (let at = 0; at < bytes.length; at += width) {
    const row = [...bytes.subarray(at, at + width)]
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ')
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '·'))
    lines.push(
      h('span', { class: 'faint' }, at.toString(16).padStart(4, '0')),
      `  ${hex.padEnd(width * 3)} `,
      h('span', { class: 'json-string' }, letters.join('')),
      '\n',
    )
  }
  return lines
}
