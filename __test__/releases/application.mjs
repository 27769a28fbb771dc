// What the program that writes a fixture shares with the tests that continue it. The fixtures depend on these values,
// so add to them, but never change one.
import { createHmac } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const DAY_MS = 86_400_000
export const uuid = (number) => `0190163d-8694-739b-aea5-${`${number}`.padStart(12, '0')}`

/** Returns the members of an event whose payload is exactly this JSON text. */
const json = (text) => ({ payload: Buffer.from(text), contentType: 'application/json' })

/** The positions of the events that folds have applied in this process. */
export const applied = []

const folds = new Map()

/** Returns a fold that counts events, and is saved after each. A second object of its name would cause a replay. */
export function counter(name, more = {}) {
  if (!folds.has(name)) folds.set(name, newCounter(name, more))
  return folds.get(name)
}

/** The upgrade makes it continue from the states of releases that did not record a fold's source text. */
const newCounter = (name, more) => ({
  name,
  revision: 2,
  upgrade: (count) => count,
  snapshotEvery: 1,
  initial: () => 0,
  apply(count, { position }) {
    applied.push(position)
    return count + 1
  },
  ...more,
})

/**
 * Filters of every form that is stored in a way of its own. Each takes a prefix for its entities and a first number for
 * its ids. `hit(n)` is an event that it matches, and `miss` one that differs as little as possible.
 */
const FILTERS = {
  plain: (at) => ({
    needs: 'state',
    match: {
      entity: { prefix: `${at}/` },
      fact: ['noted', 'seen'],
      scope: 'eu/*',
      tags: { all: ['red'] },
      clock: { from: new Date('2001-01-01') },
      payload: { size: [7, 'seven'], deep: { on: true } },
    },
    hit: () => ({
      ...{ scope: 'eu/west', tags: ['red'], clock: new Date('2002-01-01') },
      payload: { size: 7, deep: { on: true } },
    }),
    miss: { scope: 'eu/west', tags: ['red'], payload: { size: 8, deep: { on: true } } },
  }),
  globs: (at) => ({
    needs: 'globs',
    match: { entity: { glob: `${at}/?` }, fact: { glob: 'no*ed' } },
    hit: () => ({}),
    miss: { fact: 'notes' },
  }),
  ids: (_, first) => ({
    needs: 'globs',
    match: { id: [0, 1, 2, 3, 4].map((nth) => uuid(first + nth)) },
    hit: (nth) => ({ id: uuid(first + nth) }),
    miss: {},
  }),
  long: (at) => ({
    needs: 'exactNumbers',
    match: { entity: { prefix: `${at}/` }, payload: { id: 2n ** 60n + 1n } },
    hit: () => json('{"id":1152921504606846977}'),
    miss: json('{"id":1152921504606846976}'),
  }),
  exact: (at) => ({
    needs: 'exactNumbers',
    match: { entity: { prefix: `${at}/` }, payload: { small: 7n, round: 10n ** 18n } },
    hit: () => json('{"small":7,"round":1000000000000000000}'),
    miss: json('{"small":7,"round":1000000000000000001}'),
  }),
}

const USES = ['consumed', 'projected', 'decided', 'deleted', 'expired', 'sql']

/** Returns the filters that a release has, each with events of its own for one of `USES`. */
export function filtersFor(use, has) {
  return Object.entries(FILTERS).flatMap(([form, make]) => {
    const name = `${use}-${form}`
    const { needs, match, hit, miss } = make(name, 100 * (USES.indexOf(use) + 1))
    const base = { entity: `${name}/1`, fact: 'noted' }
    // A retention rule takes no ids.
    if (!has(needs) || name === 'expired-ids') return []
    return { name, match, hit: (nth) => ({ ...base, ...hit(nth) }), miss: { ...base, ...miss } }
  })
}

/** Returns lines to import, whose ids are derived in every way. */
export const importedLines = (has) => [
  '{"entity":"import:1","fact":"untimed","payload":{"b":1,"a":[1.50,"é\\u00e9"]}}',
  '{"entity":"import:1","fact":"untimed","payload":{"b":1,"a":[1.50,"é\\u00e9"]}}',
  '{"entity":"import:2","fact":"timed","clock":"2010-01-01T00:00:00Z","payload":{"z":1e3,"a":null},"metadata":{"m":1}}',
  '{"entity":"import:2","fact":"timed","clock":"2010-01-01T00:00:00Z","payload":{"z":1e3,"a":null},"metadata":{"m":1}}',
  '{"entity":"import:3","fact":"long","scope":"eu","tags":["t"],"payload":{"id":1152921504606846977}}',
  ...(has('textIds') ? ['"order-17"', 17] : []).map(
    (id) => `{"entity":"import:4","fact":"named","id":${id}}`,
  ),
]

export const CLOUD_EVENT =
  '{"specversion":"1.0","id":"17","source":"/shop","type":"sold","subject":"import:5","data":{"n":1}}'

/** Imports lines through a file in `folder`. */
export function importLines(store, folder, lines, options) {
  const path = join(folder, 'lines.ndjson')
  writeFileSync(path, `${lines.join('\n')}\n`)
  return store.import(path, options)
}

/** Returns a handler with three steps, which adds their receipts to a list. */
export const echo =
  (name, receipts = []) =>
  async (_, { append, execute }) => {
    const entity = `echo:${name}`
    receipts.push(await append({ entity, fact: 'echoed' }))
    receipts.push(await append({ entity, fact: 'echoed' }, { step: 'second' }))
    receipts.push((await execute(counter('echoes'), entity, () => ({ fact: 'decided' }))).receipt)
  }

/** Runs a consumer until it has read the log. */
export async function consumeAll(store, name, match, handler, options = {}) {
  const consumer = await store.consume(name, match, handler, {
    from: 'start',
    onRetry() {},
    onParked() {},
    ...options,
  })
  await consumer.upTo()
  await consumer.close()
}

/** Returns the state of a projection that has read the log. */
export async function projectAll(store, name, match) {
  const projection = store.project(counter(name), match)
  return projection.upTo().finally(() => projection.close())
}

/** The limits of tokens, in usual and unusual spellings. */
export const LIMITS = [
  { entity: 'acme/*' },
  { entity: { glob: 'acme/*' } },
  { entity: { glob: 'a?me/*' } },
  { entity: [{ prefix: 'shop/' }, 'acme/*', 'acme/order'] },
  { entity: { prefix: 'acme/' }, scope: ['eu/*', ''] },
]

const SECRET = 'the secret of the fixtures, which protects nothing'

export function tokenFor(limits) {
  const claims = {
    sub: 'tenant',
    exp: Math.floor(Date.now() / 1000) + 600,
    tetralog: { right: 'append', ...limits },
  }
  const text = [{ alg: 'HS256', typ: 'JWT' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${text}.${createHmac('sha256', SECRET).update(text).digest('base64url')}`
}

/** Serves a store to the tokens of `tokenFor()`. The secret is written into `folder`. */
export function serveTenants(store, folder) {
  const secret = join(folder, 'secret')
  writeFileSync(secret, SECRET, { mode: 0o600 })
  return store.serve({ host: '127.0.0.1', port: 0, jwt: { secret } })
}

/** Appends an event over HTTP with an idempotency key, and returns the status. */
export async function pay(url, limits, key) {
  const response = await fetch(new URL('/events', url), {
    method: 'POST',
    headers: {
      authorization: `Bearer ${tokenFor(limits)}`,
      connection: 'close',
      'content-type': 'application/json',
      'idempotency-key': key,
    },
    body: JSON.stringify({ entity: 'acme/order', fact: 'paid' }),
  })
  await response.arrayBuffer()
  return response.status
}

/** Returns the options of a SQL projection that inserts a row for each event, so that one applied twice shows. */
export function rowPerEvent({ name, match }) {
  const table = name.replace('-', '_')
  const run = (sql, text) => (sql.exec ? sql.exec(text) : sql.query(text))
  return {
    name: table,
    revision: 2,
    match,
    reset: (sql) => run(sql, `DROP TABLE IF EXISTS ${table}; CREATE TABLE ${table} (position int)`),
    apply: (sql, { position }) => run(sql, `INSERT INTO ${table} VALUES (${position})`),
  }
}

export const PERSONAL = {
  registered: { subject: 'entity', except: ['plan'], searchable: ['email'] },
  shipped: { subject: 'payload.customer', except: ['customer'] },
}
