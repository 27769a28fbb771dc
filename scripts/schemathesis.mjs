// Tests the HTTP API against its OpenAPI document, on a store and a port of its own. Needs the built package, and
// schemathesis (pip install schemathesis) on the PATH. Arguments are passed on, as in `--max-examples 1000`.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const built = (/** @type {string} */ path) =>
  import(new URL(`../dist/${path}`, import.meta.url).href)
const { Store } = await built('src/store.js')
const { serveOptions } = await built('src/server/program/options.js')
const { listen } = await built('src/server/listen.js')

const folder = mkdtempSync(join(tmpdir(), 'tetralog-schemathesis-'))
const store = await Store.open(join(folder, 'data'), { durability: 'none' })
await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 30 }, tags: ['new'] })
const fail = () => Promise.reject(new Error('no mail'))
await store.consume('mails', { entity: 'order:1' }, fail, {
  from: 'start',
  attempts: 1,
  onParked() {},
  onRetry() {},
})
await store.consumers.create('jobs', {}, { from: 'start' })

// Calls without a token are refused, which is checked too.
const { url, token, close } = await listen(store, serveOptions({ port: 0 }))

writeFileSync(
  join(folder, 'hooks.py'),
  `import json, schemathesis

@schemathesis.serializer("application/x-ndjson")
def write(context, value):
    # Only a flat list is written as lines. Any other value is meant to be invalid, and could become valid as lines.
    is_lines = isinstance(value, list) and not any(isinstance(item, list) for item in value)
    return "".join(json.dumps(item) + "\\n" for item in value).encode() if is_lines else b"no lines"

@schemathesis.hook
def filter_case(context, case):
    # In a query, one value is written exactly like a list of one, so no server could refuse it.
    lists = [one["name"] for one in case.operation.definition.raw["parameters"] if one["schema"].get("type") == "array"]
    return all(isinstance((case.query or {}).get(name, []), list) for name in lists)

@schemathesis.hook
def before_call(context, case, kwargs):
    # A long poll would outlast the request's timeout.
    wait = case.body.get("waitMs") if isinstance(case.body, dict) else None
    if type(wait) in (int, float) and 10 < wait <= 300_000 and wait % 1 == 0:
        case.body["waitMs"] = 10

@schemathesis.deserializer("application/x-ndjson")
def read(context, response):
    return [json.loads(line) for line in response.content.splitlines()]
`,
)
// Any 4xx status counts as a refusal, including 412 and 413.
writeFileSync(
  join(folder, 'schemathesis.toml'),
  '[checks.negative_data_rejection]\nexpected-statuses = ["4xx"]\n',
)
const env = { ...process.env, SCHEMATHESIS_HOOKS: 'hooks' }

const words = [
  ...['run', `${url}/openapi.json`, '--header', `Authorization: Bearer ${token}`],
  // The excluded check expects every request that matches a schema to succeed.
  // But schemas cannot count bytes, or say that all events have an id or none.
  ...['--checks', 'all', '--exclude-checks', 'positive_data_acceptance'],
  // The response of this operation never ends.
  ...['--exclude-operation-id', 'subscribe'],
  ...process.argv.slice(2),
]
try {
  const [code] = await once(
    spawn('schemathesis', words, { cwd: folder, env, stdio: 'inherit' }),
    'exit',
  )
  process.exitCode = code ?? 1
} catch (error) {
  console.error(`schemathesis could not be started: pip install schemathesis (${error})`)
  process.exitCode = 1
} finally {
  await close()
  await store.close()
  rmSync(folder, { recursive: true, force: true })
}
