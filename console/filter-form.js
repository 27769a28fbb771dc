// @ts-check
// The form for filters. It only writes the address; the view reads them from there.
import { filtersOf, go, to } from './address.js'
import { getNames } from './api.js'
import { fill, h } from './dom.js'
import { parameterOf, typedOf } from './filter-text.js'
import { visible } from './format.js'

/** @import { FilterName } from './address.js' */

const TIME = 'YYYY-MM-DD hh:mm'
const GLOB = 'A * stands for any text.'
const MEMBER = 'A member and its value, or a JSON object. Put quotes around a string of digits.'

/** @type {Record<FilterName, { label: string, hint: string, help?: string, kind?: Parameters<typeof getNames>[0] }>} */
const FIELDS = {
  entity: { label: 'Entity', kind: 'entities', hint: 'name or order-*-eu', help: GLOB },
  fact: { label: 'Fact', kind: 'facts', hint: 'name or *failed', help: GLOB },
  scope: { label: 'Scope', kind: 'scopes', hint: 'path or path/*', help: GLOB },
  tag: { label: 'Tag', kind: 'tags', hint: 'any' },
  payload: { label: 'Payload', hint: 'path.to.member = value', help: MEMBER },
  metadata: { label: 'Metadata', hint: 'member = value', help: MEMBER },
  id: { label: 'Id', hint: 'UUID' },
  since: { label: 'Since', hint: TIME, help: 'The earliest event time. A date is enough.' },
  until: {
    label: 'Until',
    hint: TIME,
    help: 'The latest event time. A date includes its whole day.',
  },
  asOf: {
    label: 'As of',
    hint: TIME,
    help: 'Only what was recorded by this date, time or position.',
  },
}

export const VERBATIM = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }

/**
 * @param {string} path
 * @param {readonly FilterName[]} names
 * @param {URLSearchParams} filters
 * @param {AbortSignal} signal
 */
export function filterForm(path, names, filters, signal) {
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    const given = [...form.querySelectorAll('input')].filter(({ value }) => value !== '')
    go(to(path, {}, new URLSearchParams(given.map(entryOf))))
  }
  const fields = names.map((name) => {
    const given = [...filtersOf(filters, [name])]
    if (given.length === 0) given.push([name, ''])
    return given.map((entry, nth) => field(name, entry, `${name}-${nth}`, signal))
  })
  const actions = h(
    'div',
    { class: 'actions' },
    h('button', { class: 'primary', id: 'filter' }, 'Filter'),
    String(filters) !== '' && h('a', { class: 'button', href: to(path) }, 'Clear'),
  )
  // On a phone, empty fields would push the events off the screen.
  const click = () => {
    unfold.hidden = true
    form.querySelector('input')?.focus()
  }
  const text = String(filters) === '' ? 'Filter…' : 'More filters…'
  const unfold = h('button', { type: 'button', class: 'unfold', click }, text)
  const form = h('form', { class: 'filters', role: 'search', submit }, unfold, fields, actions)
  return form
}

/**
 * @param {FilterName} name
 * @param {[parameter: string, value: string]} entry
 * @param {string} id
 */
function inputOf(name, [parameter, value], id) {
  const { hint, help } = FIELDS[name]
  const attributes = { ...VERBATIM, id, name, placeholder: hint, title: help }
  const given = { 'data-parameter': parameter, 'data-value': value }
  return h('input', { ...attributes, ...given, value: typedOf(parameter, value) })
}

/**
 * A field that was not edited keeps its exact meaning, such as a name with a star in it.
 * @param {HTMLInputElement} input
 */
function entryOf({ name, value, defaultValue, dataset }) {
  return value === defaultValue
    ? [dataset.parameter ?? name, dataset.value ?? value]
    : parameterOf(name, value)
}

/**
 * A form with only the filter `asOf`.
 * @param {string | undefined} asOf
 * @param {(asOf: string | undefined) => string} addressOf
 */
export function asOfForm(asOf, addressOf) {
  const input = inputOf('asOf', ['asOf', asOf ?? ''], 'as-of')
  input.ariaLabel = FIELDS.asOf.label
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    go(addressOf(entryOf(input)[1] || undefined))
  }
  return h('form', { class: 'joined', submit }, input, h('button', {}, 'View as of'))
}

/**
 * @param {string | null | undefined} asOf
 * @param {string} present The address of the same view without `asOf`.
 */
export function asOfNotice(asOf, present) {
  if (!asOf) return undefined
  const when = /^\d+$/.test(asOf) ? `position ${asOf}` : visible(typedOf('asOf', asOf))
  return h(
    'p',
    { class: 'notice warning' },
    `As of ${when}: events that were recorded later are left out. `,
    h('a', { href: present }, 'Show the present'),
  )
}

/**
 * Creates a labelled input. An input for names suggests those that begin with the typed text.
 * @param {FilterName} name
 * @param {[parameter: string, value: string]} entry
 * @param {string} id
 * @param {AbortSignal} signal
 */
function field(name, entry, id, signal) {
  const { label, kind } = FIELDS[name]
  const input = inputOf(name, entry, id)
  const element = h('div', { class: 'field' }, h('label', { for: id }, label), input)
  if (kind === undefined) return element
  const offers = h('datalist', { id: `${id}-offers` })
  const offer = async () => {
    const prefix = input.value
    if (prefix.includes('*')) return fill(offers)
    const query = new URLSearchParams({ ...(prefix !== '' && { prefix }), limit: '20' })
    const names = await getNames(kind, query, signal).catch(() => [])
    if (input.value !== prefix) return
    fill(
      offers,
      names.map((one) => one.name !== prefix && h('option', { value: one.name })),
    )
  }
  input.setAttribute('list', offers.id)
  for (const type of ['input', 'pointerdown']) input.addEventListener(type, offer)
  element.append(offers)
  return element
}
