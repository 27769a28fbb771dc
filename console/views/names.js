// @ts-check
// The entities, facts, scopes and tags of the store, in the order of their names.
import { changed, go, to } from '../address.js'
import { getNames, NAME_OF } from '../api.js'
import { h } from '../dom.js'
import { VERBATIM } from '../filter-form.js'
import { number } from '../format.js'
import { current } from '../fresh.js'
import { heading, meter, nameLink, nothing, positionLink, step, table } from '../parts.js'

/** @typedef {keyof typeof NAME_OF} Kind */

const PAGE = 100
const KINDS = {
  entities: ['Entities', 'The things that events are about.'],
  facts: ['Facts', 'What has happened.'],
  scopes: ['Scopes', 'Where events belong.'],
  tags: ['Tags', 'The labels that events carry.'],
}

/**
 * @param {Kind} kind
 * @returns {import('../parts.js').View}
 */
export function names(kind) {
  const [title = '', note] = KINDS[kind]
  return (query, signal) => {
    const prefix = query.get('prefix') || undefined
    const tabs = Object.entries(KINDS).map(([other, [text]]) =>
      h(
        'a',
        { href: to(other), id: `tab-${other}`, 'aria-current': other === kind && 'page' },
        text,
      ),
    )
    const input = h('input', {
      ...VERBATIM,
      id: 'prefix',
      value: prefix,
      placeholder: 'Begins with…',
      'aria-label': 'Name begins with',
    })
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault()
      go(to(kind, { prefix: input.value || undefined }))
    }
    const tools = h(
      'div',
      { class: 'tools' },
      h('nav', { class: 'tabs', 'aria-label': 'Kinds of names' }, tabs),
      h(
        'form',
        { class: 'joined', role: 'search', submit },
        input,
        h('button', { id: 'find' }, 'Find'),
      ),
    )
    const after = query.get('after') ?? undefined
    const body = current(
      `the ${kind}`,
      (signal) => getNames(kind, changed(undefined, { prefix, after, limit: PAGE + 1 }), signal),
      (found) => pageOf(kind, prefix, after, found),
      signal,
    )
    return { title, top: [heading(title, note), tools], body }
  }
}

/**
 * @param {Kind} kind
 * @param {string | undefined} prefix
 * @param {string | undefined} after
 * @param {import('../api.js').Name[]} found
 */
function pageOf(kind, prefix, after, found) {
  const page = found.slice(0, PAGE)
  const most = Math.max(...page.map(({ events }) => events))
  const rows = page.map(({ name, events, position }) =>
    h(
      'tr',
      {},
      h('td', {}, nameLink(NAME_OF[kind], name)),
      h('td', { class: 'count' }, number(events)),
      h('td', { class: 'share' }, meter(events / most)),
      position !== undefined && h('td', { class: 'count' }, positionLink(position)),
    ),
  )
  /** @type {[string, string][]} */
  const columns = [
    ['Name', ''],
    ['Events', 'count'],
    ['Compared', 'share'],
  ]
  if (kind === 'entities') columns.push(['Newest', 'count'])
  const content =
    rows.length > 0
      ? table(kind, 'names', columns, h('tbody', {}, rows))
      : nothing(prefix === undefined ? `No ${kind}` : `No ${NAME_OF[kind]} has this prefix`)
  const hasMore = found.length > PAGE
  const steps = [
    step('First', after !== undefined && to(kind, { prefix })),
    step('Next', hasMore && to(kind, { prefix, after: page.at(-1)?.name }), 'next'),
  ]
  return [
    h('div', { class: 'card' }, content),
    (hasMore || after !== undefined) &&
      h('nav', { class: 'actions pager', 'aria-label': 'Pages' }, steps),
  ]
}
