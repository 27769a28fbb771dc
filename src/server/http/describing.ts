// Shorthands for the descriptions of routes.
import type { Parameter, ResponseSpec, Schema } from './route.js'
import { TEXT } from './schemas.js'

export const JSON_TYPE = 'application/json'

export const json = (description: string, schema: Schema): ResponseSpec => ({
  description,
  content: { [JSON_TYPE]: schema },
})

export const text = (description: string): ResponseSpec => ({
  description,
  content: { 'text/plain': TEXT },
})

const parameter =
  (location: Parameter['in']) =>
  (name: string, schema: Schema, description: string): Parameter => ({
    name,
    in: location,
    description,
    schema,
  })
export const [query, inPath, header] = [parameter('query'), parameter('path'), parameter('header')]

export const required = (one: Parameter): Parameter => ({ ...one, required: true })

export const jsonBody = (schema: Schema, required = true) => ({
  required,
  content: { [JSON_TYPE]: schema },
})
