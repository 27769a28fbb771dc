// @ts-check
// Generates reference/routes.md from the table with which the server routes its requests.
import { ROUTES } from '../../dist/src/server/http/routes.js'
import { SCHEMAS } from '../../dist/src/server/http/schemas.js'
import { blocks, code, escaped, page, slugOf, table } from './markdown.mjs'

/** @import { Route, Schema } from '../../dist/src/server/http/route.js' */

/** @returns {import('./project.mjs').Files} */
export function routePages() {
  const text = page('HTTP routes', 'src/server/http/routes.ts', [
    'This page lists every route of a server. [The HTTP API](http.md) explains how to use them, and describes the errors that any route can return. A running server has the same information in OpenAPI 3.1, at `/openapi.json`.',
    'Every `GET` route also answers `HEAD`. A limited token is one that is restricted to some entities or scopes.',
    table(
      ['route', 'permission', 'limited tokens', 'purpose'],
      ROUTES.map((route) => [
        `[${code(titleOf(route))}](#${slugOf(titleOf(route))})`,
        route.right === null ? 'none' : code(route.right),
        route.right === null ? '' : route.allowsLimited ? 'allowed' : 'refused',
        escaped(route.summary),
      ]),
    ),
    '## Routes',
    ...ROUTES.map(sectionOf),
    '## Schemas',
    'A `?` marks a field that may be missing.',
    ...Object.entries(SCHEMAS).flatMap(([name, schema]) => [
      `### ${name}`,
      descriptionOf(schema),
      fieldsOf(schema) || `Type: ${typeOf(schema)}.`,
    ]),
  ])
  return new Map([['reference/routes.md', text]])
}

/** @param {Route} route */
const titleOf = ({ method, path }) => `${method} ${path}`

/** @param {Route} route */
function sectionOf(route) {
  const { summary, right, parameters = [], body, answers = {}, problems = {} } = route
  const bodies = Object.entries(body?.content ?? {}).flatMap(([mediaType, schema]) => {
    const fields = fieldsOf(schema)
    const label = `${body?.required ? 'Body' : 'Optional body'} as ${code(mediaType)}:`
    return fields === '' ? [`${label} ${typeOf(schema)}.`] : [label, fields]
  })
  const successes = Object.entries(answers).map(([status, { description, content, headers }]) => [
    status,
    [
      escaped(description),
      ...Object.entries(headers ?? {}).map(([name, text]) => `${code(name)}: ${escaped(text)}`),
    ].join('<br>'),
    Object.entries(content ?? {})
      .map(([mediaType, schema]) => `${code(mediaType)}: ${typeOf(schema)}`)
      .join('<br>'),
  ])
  const failures = Object.entries(problems).map(([status, text]) => [status, escaped(text), ''])
  return blocks([
    `### ${code(titleOf(route))}`,
    `${escaped(summary)}. ${right === null ? 'Needs no token.' : `Needs the permission ${code(right)}.`}`,
    table(
      ['parameter', 'in', 'type', 'meaning'],
      parameters.map(({ name, in: location, required, schema, description }) => [
        `${code(name)}${required ? ' (required)' : ''}`,
        location,
        // A parameter is a list by being repeated.
        schema.type === 'array'
          ? `${typeOf(/** @type {Schema} */ (schema.items))}, repeatable`
          : typeOf(schema),
        escaped(description),
      ]),
    ),
    ...bodies,
    table(['status', 'meaning', 'body'], [...successes, ...failures]),
  ])
}

/** @param {Schema} schema */
const descriptionOf = ({ description }) =>
  typeof description === 'string' ? escaped(description) : ''

/**
 * Returns the fields of an object schema. The names of optional ones end in a question mark.
 *
 * @param {Schema} schema
 * @returns {[name: string, schema: Schema][]}
 */
function propertiesOf(schema) {
  const required = /** @type {string[]} */ (schema.required ?? [])
  const properties = /** @type {Record<string, Schema>} */ (schema.properties ?? {})
  return Object.entries(properties).map(([name, one]) => [
    required.includes(name) ? name : `${name}?`,
    one,
  ])
}

/** @param {Schema} schema */
const fieldsOf = (schema) =>
  table(
    ['field', 'type', 'meaning'],
    propertiesOf(schema).map(([name, one]) => [code(name), typeOf(one), descriptionOf(one)]),
  )

/**
 * Describes a JSON Schema in a few words, with links to the named schemas.
 *
 * @param {Schema} schema
 * @returns {string}
 */
function typeOf(schema) {
  if (typeof schema.$ref === 'string') {
    const name = schema.$ref.replace(/.*\//, '')
    return `[${name}](#${slugOf(name)})`
  }
  const alternatives = schema.anyOf ?? schema.oneOf
  if (Array.isArray(alternatives)) return alternatives.map(typeOf).join(' or ')
  const values = 'const' in schema ? [schema.const] : schema.enum
  if (Array.isArray(values)) return values.map((value) => code(String(value))).join(' or ')
  if (Array.isArray(schema.type)) {
    // A list comes last, so that "or null" cannot be read as part of its items.
    const types = schema.type.toSorted((a, b) => Number(a === 'array') - Number(b === 'array'))
    return types.map((type) => typeOf({ ...schema, type })).join(' or ')
  }
  if (schema.type === 'array') {
    const items = /** @type {Schema} */ (schema.items ?? {})
    return items.anyOf ? `list of (${typeOf(items)})` : `list of ${typeOf(items)}`
  }
  if (schema.type === 'object') {
    const fields = propertiesOf(schema).map(([name, one]) => `${code(name)}: ${typeOf(one)}`)
    if (fields.length > 0) return `{ ${fields.join(', ')} }`
    const values = schema.additionalProperties
    return typeof values === 'object' ? `map of ${typeOf({ ...values })}` : 'object'
  }
  return String((schema.type === 'string' && schema.format) || schema.type || 'any')
}
