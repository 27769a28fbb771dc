// The routes of declared indexes.
import { describe } from '../../core/errors/describe.js'
import type { IndexDefinition } from '../../types/index.js'
import { HttpError } from '../core/problem-details.js'
import { readObject } from './bodies.js'
import { inPath, JSON_TYPE, json } from './describing.js'
import type { Route } from './route.js'
import { COUNT, listOf, nameOf, objectOf, onlyOf, TEXT } from './schemas.js'

const NAME = inPath('name', nameOf(64), 'The name of the index.')
const TEXTS = { anyOf: [TEXT, listOf(TEXT)] }
const INDEX = objectOf({
  name: TEXT,
  on: TEXTS,
  'fact?': listOf(TEXT),
  position: { type: 'integer' },
  sizeBytes: COUNT,
})

export const INDEX_ROUTES: readonly Route[] = [
  {
    method: 'GET',
    path: '/indexes',
    right: 'read',
    id: 'indexes',
    summary: 'Lists the declared indexes',
    answers: { 200: json('The indexes, by name.', listOf(INDEX)) },
    async answer({ store, exchange }) {
      await exchange.session?.beforeRead()
      exchange.json(200, await store.indexes.list().toArray())
    },
  },
  {
    method: 'PUT',
    path: '/indexes/{name}',
    right: 'admin',
    id: 'createIndex',
    summary: 'Declares an index, or replaces it',
    parameters: [NAME],
    body: { required: true, content: { [JSON_TYPE]: onlyOf({ on: TEXTS, 'fact?': TEXTS }) } },
    answers: { 204: { description: 'The existing events are indexed.' } },
    problems: { 409: 'The store is read-only.', 507: 'The disk is full.' },
    async answer({ store, exchange, parameters }) {
      const { on, fact } = await readObject(exchange, ['on', 'fact'])
      const index = { name: parameters.get('name'), on, fact: fact ?? undefined }
      await store.indexes.create(index as IndexDefinition, { signal: exchange.signal })
      exchange.send(204, '', {})
    },
  },
  {
    method: 'DELETE',
    path: '/indexes/{name}',
    right: 'admin',
    id: 'deleteIndex',
    summary: 'Deletes an index',
    parameters: [NAME],
    answers: { 204: { description: 'It is deleted.' } },
    problems: { 404: 'No index has this name.', 409: 'The store is read-only.' },
    async answer({ store, exchange, parameters }) {
      const name = parameters.get('name') as string
      if (await store.indexes.delete(name)) return exchange.send(204, '', {})
      throw new HttpError(
        404,
        'ERR_NOT_FOUND',
        `There is no index ${describe(name)}: GET /indexes lists them.`,
      )
    },
  },
]
