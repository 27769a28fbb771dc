// @ts-check
// Builds DOM elements. A string always becomes a text node, so stored data can never inject markup.

/** @typedef {Node | string | false | undefined | Child[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} Attributes */

/**
 * Creates an element. An attribute whose value is a function becomes a listener for the event of that name.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return populate(document.createElement(tag), attributes, children)
}

/**
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  return populate(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)
}

/**
 * @template {Element} Target
 * @param {Target} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element.addEventListener(name, value)
    else if (value === true) element.setAttribute(name, '')
    else if (value !== false && value !== undefined) element.setAttribute(name, String(value))
  }
  element.append(fragment(children))
  return element
}

/** @param {Child} child */
function fragment(child, into = document.createDocumentFragment()) {
  if (Array.isArray(child)) for (const each of child) fragment(each, into)
  else if (child !== false && child !== undefined) into.append(child)
  return into
}

/**
 * Replaces an element's children. The focus moves to the new link with the same address, or the button with the same id.
 * @param {Element} element
 * @param {Child[]} children
 */
export function fill(element, ...children) {
  const focused = element.contains(document.activeElement) ? document.activeElement : null
  element.replaceChildren(fragment(children))
  if (focused === null || focused === element) return
  const replacement = [...element.querySelectorAll('a, button')].find(
    (other) =>
      other.id === focused.id && other.getAttribute('href') === focused.getAttribute('href'),
  )
  if (replacement instanceof HTMLElement) replacement.focus({ preventScroll: true })
}

/**
 * Returns a function that renders data into an element, and skips rendering if the data have not changed.
 * @template Data
 * @param {Element} element
 * @param {(data: Data) => Child} draw
 * @returns {(data: Data) => void}
 */
export function showing(element, draw) {
  let shown = ''
  return (data) => {
    const next = JSON.stringify([data])
    if (next !== shown) fill(element, draw(data))
    shown = next
  }
}

/** @param {string} id An element of index.html. */
export function part(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id))
}

let messageTimer = 0

/**
 * Shows the outcome of an action for some seconds, also to screen readers.
 * @param {string} text
 */
export function say(text) {
  fill(part('said'), h('p', {}, text))
  clearTimeout(messageTimer)
  messageTimer = setTimeout(() => fill(part('said')), 6000)
}
