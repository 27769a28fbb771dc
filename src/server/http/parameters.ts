// Parameters of requests. Unknown ones are refused: a mistyped filter would match everything.
import type { IncomingHttpHeaders } from 'node:http'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { integer } from '../../core/validate/options.js'
import { suggest } from '../../core/validate/suggestion.js'
import type { Route } from './route.js'

export function readParameters(
  { id, parameters = [], method, path }: Route,
  inPath: Readonly<Record<string, string>>,
  search: string,
): URLSearchParams {
  if (id === undefined) return new URLSearchParams()
  // Check the encoding first, because URLSearchParams silently replaces invalid bytes.
  decoded(search, 'The query')
  const given = new URLSearchParams(search)
  const known = parameters.filter((parameter) => parameter.in === 'query')
  for (const name of new Set(given.keys())) {
    const parameter = known.find((parameter) => parameter.name === name)
    if (parameter === undefined) {
      const names = known.map(({ name }) => name)
      const problem = `is not a parameter of ${method} ${path}, which has ${names.join(', ') || 'none'}`
      throw invalidArgument(name, problem, suggest(name, names))
    }
    if (parameter.schema.type !== 'array' && given.getAll(name).length > 1) {
      throw invalidArgument(name, 'is given more than once')
    }
  }
  for (const { name, required } of known)
    if (required && !given.has(name)) throw invalidArgument(name, `is missing: add ?${name}=…`)
  for (const [name, value] of Object.entries(inPath)) given.set(name, decoded(value, name))
  return given
}

/** Whether the header `Prefer` has a preference. */
export const prefers = ({ prefer }: IncomingHttpHeaders, name: string): boolean =>
  prefer !== undefined &&
  String(prefer)
    .split(',')
    .some((one) => one.trim().toLowerCase() === name)

const PRECONDITIONS = ['If-Match', 'If-None-Match', 'If-Unmodified-Since']

/** Refuses conditional headers that a route would ignore. Caches add `If-None-Match` to reads, where it only saves bytes. */
export function refusePreconditions(
  { id, method, parameters }: Route,
  headers: IncomingHttpHeaders,
): void {
  for (const name of PRECONDITIONS) {
    if (headers[name.toLowerCase()] === undefined || id === undefined) continue
    if (method === 'GET' && name === 'If-None-Match') continue
    if (parameters?.some((parameter) => parameter.name === name)) continue
    const problem = 'is not supported here: leave it out. POST /events takes If-Match'
    throw invalidArgument(name, problem)
  }
}

function decoded(text: string, argument: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    throw invalidArgument(
      argument,
      'has a % that does not encode a UTF-8 character: write % as %25',
    )
  }
}

/** Converts an integer to a number, and returns any other text unchanged. */
export function numberOrText(text: string): number | string {
  return /^-?\d+$/.test(text) ? Number(text) : text
}

/** Returns a parameter that must be a non-negative integer. */
export function countOf(parameters: URLSearchParams, name: string): number | undefined {
  const text = parameters.get(name)
  if (text === null) return undefined
  return integer(numberOrText(text), name, 0, Number.MAX_SAFE_INTEGER)
}

export function flagOf(parameters: URLSearchParams, name: string): boolean {
  const text = parameters.get(name) ?? 'false'
  if (text === 'true' || text === 'false') return text === 'true'
  throw invalidArgument(name, `must be true or false, not ${describe(text)}`)
}
