// The core works without any other part of the package.

import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { root } from '../../scripts/run.mjs'

const PROGRAM = `
import { registerHooks } from 'node:module'
const loaded = []
registerHooks({ load: (url, context, next) => (loaded.push(url), next(url, context)) })
const core = (file) => import(\`./dist/src/core/\${file}.js\`)
const { openAsWriter } = await core('open')
const { nativeStore } = await core('addon/binding')
const { systemTime } = await core('loop/time')
const { CORE } = await core('calls/handlers')
const { syncStore } = await core('sync')
const { streamReading } = await core('read/plain-readings')
const { LogQuery } = await core('read/query')
const { subscribe } = await core('subscribe/subscription')
const { metaOf } = await core('state/meta')
const { closeStore } = await core('close')

const handlers = new Map(CORE.handlers.map((handler) => [handler.declared.name, handler]))
const store = await openAsWriter(
  { time: systemTime, readOnly: false, maxPayloadBytes: Number.NaN, parts: [CORE], handlers },
  (onOutcomes) => nativeStore.memory(Number.NaN, Number.NaN, undefined, onOutcomes),
)
const { session, queue } = store
const payloads = (events) => events.map((event) => event.payload)
const refusal = (event, options) => Promise.try(() => queue.append(event, options)).catch((error) => error.code)

const subscription = subscribe(store, { fact: 'paid' }, { from: 0 })[Symbol.asyncIterator]()
await queue.append({ entity: 'order:1', fact: 'placed', payload: 1 }, { expect: 'none' })
await queue.append({ entity: 'order:1', fact: 'paid', payload: 2 })
await queue.append({ entity: 'order:2', fact: 'placed', payload: 3 })
await metaOf(store).set('theme', 'dark')
await syncStore(store)
const results = {
  stream: payloads(await streamReading(session, 'order:1', {}).toArray()),
  query: payloads(await new LogQuery(session, [{}], {}, true).fact('placed').toArray()),
  followed: (await subscription.next()).value.payload,
  meta: await metaOf(store).get('theme'),
  conflict: await refusal({ entity: 'order:1', fact: 'placed' }, { expect: 'none' }),
  encrypted: await refusal({ entity: 'a', fact: 'b', payload: 4, encrypt: { subject: 'ann' } }),
}
await closeStore(store)
const parts = loaded.flatMap((url) => /dist\\/src\\/([^/]+)/.exec(url)?.[1] ?? [])
console.log(JSON.stringify({ ...results, parts: [...new Set(parts)] }))
`

test('the core appends, reads, queries and subscribes, and loads no other part', async () => {
  const args = ['--input-type=module', '--eval', PROGRAM]
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root })
  expect(JSON.parse(stdout)).toEqual({
    stream: [1, 2],
    query: [1, 3],
    followed: 2,
    meta: 'dark',
    conflict: 'ERR_WRONG_EXPECTED_VERSION',
    encrypted: 'ERR_KEY',
    parts: ['core'],
  })
})
