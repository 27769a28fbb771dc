// Values that come back as something else. Their warnings appear once in a process, so each test has its own.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

/** Appends the fields of events twice, and returns the warnings. */
async function warningsOf(events: string, options = '{}'): Promise<string[]> {
  const program = `
    import { Store } from '${new URL('../../dist/index.js', import.meta.url)}'
    const anything = { '~standard': { version: 1, vendor: '', validate: (value) => ({ value }) } }
    class Money { #cents = 1; get cents() { return this.#cents } }
    const warnings = []
    process.on('warning', ({ code, message }) => warnings.push(code + ' ' + message))
    const store = await Store.memory(${options})
    const events = [${events}].map((fields) => ({ entity: 'a', fact: 'a', ...fields }))
    await store.append([...events, ...events])
    await store.close()
    setImmediate(() => console.log(JSON.stringify(warnings)))`
  const args = ['--input-type=module', '-e', program]
  return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout)
}

const changed = (text: string) => expect.stringMatching(`^TETRALOG_VALUE_CHANGED .*${text}`)
const DATES = '{ payload: { at: [new Date()] } }, { metadata: { at: new Date() } }'

test('a date is reported once, unless the types say that it is text, or an upcast may revive it', async () => {
  const all = ['{}', '{ upcast: { writes: [], apply() {} } }', '{ schemas: { a: anything } }']
  expect(await Promise.all(all.map((options) => warningsOf(DATES, options)))).toEqual([
    [changed('Date in its payload'), changed('Date in its metadata')],
    [changed('Date in its metadata')],
    [],
  ])
})

test('a class whose content is not stored is reported once', async () => {
  const events = `{ payload: { price: new Money() } }, { metadata: [new (class Euro extends Money { sign = 'E' })()] },
    { payload: new (class Secret { #text = ''; read() { return this.#text } })() }`
  expect(await warningsOf(events)).toEqual([
    changed('Money is stored without the values of its getters \\(cents\\)'),
    changed('Euro is stored without'),
    changed('Secret is stored as \\{\\}'),
  ])
})

test('instances that are stored whole are not reported', async () => {
  const events = `{ payload: new (class extends Money { toJSON() { return this.cents } })(), clock: new Date() },
    { payload: new (class { x = 1; move() {} })() }, { payload: new (class {})() }, { payload: { get own() { return 1 } } }`
  expect(await warningsOf(events)).toEqual([])
})
