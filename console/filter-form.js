// @ts-check
// The form for filters. It only writes the address; the view reads them from there.
import { FILTERS, go, to } from './address.js'
import { getNames } from './api.js'
import { fill, h } from './dom.js'

const FIELDS = /** @type {const} */ ({
  entity: { label: 'Entity', kind: 'entities', hint: 'name or start*' },
  fact: { label: 'Fact', kind: 'facts', hint: 'any' },
  scope: { label: 'Scope', kind: 'scopes', hint: 'path or path/*' },
  tag: { label: 'Tag', kind: 'tags', hint: 'any' },
})

export const VERBATIM = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }

/**
 * @param {string} path
 * @param {URLSearchParams} filters
 * @param {AbortSignal} signal
 */
export function filterForm(path, filters, signal) {
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    const given = [...form.querySelectorAll('input')].filter(({ value }) => value !== '')
    go(to(path, {}, new URLSearchParams(given.map(({ name, value }) => [name, value]))))
  }
  const fields = FILTERS.map((name) => {
    const values = filters.has(name) ? filters.getAll(name) : ['']
    return values.map((value, nth) => field(name, value, `${name}-${nth}`, signal))
  })
  const actions = h(
    'div',
    { class: 'actions' },
    h('button', { class: 'primary', id: 'filter' }, 'Filter'),
    String(filters) !== '' && h('a', { class: 'button', href: to(path) }, 'Clear'),
  )
  const form = h('form', { class: 'filters', role: 'search', submit }, fields, actions)
  return form
}

/**
 * A field that offers the names which begin with what is typed.
 * @param {keyof typeof FIELDS} name
 * @param {string} value
 * @param {string} id
 * @param {AbortSignal} signal
 */
function field(name, value, id, signal) {
  const { label, kind, hint } = FIELDS[name]
  const offers = h('datalist', { id: `${id}-offers` })
  const offer = async () => {
    const prefix = input.value
    const query = new URLSearchParams({ ...(prefix !== '' && { prefix }), limit: '20' })
    const names = await getNames(kind, query, signal).catch(() => [])
    if (input.value !== prefix) return
    fill(
      offers,
      names.map((one) => one.name !== prefix && h('option', { value: one.name })),
    )
  }
  const attributes = { ...VERBATIM, id, name, value, placeholder: hint, list: offers.id }
  const input = h('input', { ...attributes, input: offer, pointerdown: offer })
  return h('div', { class: 'field' }, h('label', { for: id }, label), input, offers)
}
