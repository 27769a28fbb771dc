// The OpenAPI document, generated from the route table.
import { version } from '../../core/addon/binding.js'
import { PROBLEM_TYPE } from '../core/problem-details.js'
import type { Parameter, ResponseSpec, Route, Schema } from './route.js'
import { ref, SCHEMAS, TEXT } from './schemas.js'

const SESSION: Parameter = {
  name: 'Tetralog-Session',
  in: 'header',
  description:
    'The value of this header in the last response. With it, no node responds with older state.',
  schema: TEXT,
}

export function openApiOf(routes: readonly Route[]): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const route of routes) {
    if (route.id === undefined) continue
    paths[route.path] = { ...paths[route.path], [route.method.toLowerCase()]: operationOf(route) }
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Tetralog',
      version: version(),
      description:
        'An event store. A server without a token file lets callers without a token read and append. The schema of NDJSON is that of a list, with an item on each line.',
      license: { name: 'MIT', identifier: 'MIT' },
    },
    paths,
    components: {
      schemas: SCHEMAS,
      securitySchemes: { token: { type: 'http', scheme: 'bearer' } },
    },
  }
}

function operationOf(route: Route): object {
  const { id, summary, right, parameters = [], body, answers = {} } = route
  const problems = Object.entries(problemsOf(route)).map(([status, description]) => [
    status,
    { description, content: contentOf({ [PROBLEM_TYPE]: ref('Problem') }) },
  ])
  const successes = Object.entries(answers).map(([status, one]) => [status, responseOf(one)])
  return {
    operationId: id,
    summary,
    description: right === null ? 'Needs no token.' : `Needs the permission \`${right}\`.`,
    security: right === null ? [] : [{ token: [right] }],
    parameters: [...parameters, ...(right === null ? [] : [SESSION])].map((one) => ({
      ...one,
      required: one.required ?? one.in === 'path',
    })),
    ...(body && { requestBody: { required: body.required, content: contentOf(body.content) } }),
    responses: Object.fromEntries([...successes, ...problems]),
  }
}

function problemsOf({ right, method, body, problems }: Route): Record<number, string> {
  return {
    400: 'A parameter or the body is wrong.',
    ...(right !== null && { 401: 'A token is needed, or the one given is not known.' }),
    ...((right !== null || method !== 'GET') && {
      403: 'The caller lacks the permission, or the request is cross-site.',
    }),
    ...(body && {
      408: 'The body came too slowly.',
      413: 'The body, or something in it, is too large.',
      415: 'The body is compressed, or in an unknown format.',
    }),
    431: 'The address and the headers are too large.',
    500: 'The store cannot be read or written.',
    503: 'The server is at a limit or is stopping, or its node lacks what the request has seen.',
    ...problems,
  }
}

function responseOf({ description, content, headers = {} }: ResponseSpec): object {
  const described = Object.entries(headers).map(([name, description]) => [
    name,
    { description, schema: TEXT },
  ])
  return {
    description,
    ...(described.length > 0 && { headers: Object.fromEntries(described) }),
    ...(content && { content: contentOf(content) }),
  }
}

function contentOf(content: Readonly<Record<string, Schema>>): object {
  return Object.fromEntries(Object.entries(content).map(([type, schema]) => [type, { schema }]))
}
