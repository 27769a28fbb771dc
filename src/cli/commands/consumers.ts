import { TetralogError } from '../../base/errors.js'
import type { Store } from '../../store.js'
import { type Call, command, type Options, OUTPUT, UsageError, type Values } from '../command.js'
import { STORE, withReader, withWriter } from '../stores.js'
import { type Cell, writeList } from '../table.js'
import type { Terminal } from '../terminal.js'

const CHANGES = {
  retry: {
    type: 'string',
    value: 'KEY',
    help: "deliver the parked events of KEY again; '*' is all",
  },
  skip: {
    type: 'string',
    value: 'KEY',
    help: 'skip the parked event of KEY, and continue after it',
  },
  reset: { type: 'string', value: 'POSITION', help: "continue from 'start', 'now' or a position" },
  delete: { type: 'boolean', help: 'delete the consumer' },
} as const satisfies Options

export const consumers = command({
  summary: 'show consumers, and what one has parked',
  words: 'DIR [NAME]',
  options: { ...CHANGES, ...OUTPUT, ...STORE },
  examples: [
    'tetralog consumers data',
    'tetralog consumers data mails',
    'tetralog consumers data mails --retry order:1',
  ],
  notes: `With NAME it shows the entities or scopes that this consumer has parked. --retry and --skip reach a consumer that runs;
--reset and --delete are for one that does not.`,
  async run(call) {
    const { words, values, terminal } = call
    const [, name] = words
    if (Object.keys(CHANGES).some((option) => option in values)) {
      if (name === undefined)
        throw new UsageError('NAME is missing: a change applies to one consumer')
      await withWriter(call, false, (store) => change(store, name, values).catch(explainRunning))
      if (values.delete) return undefined
    }
    await withReader(call, (store) =>
      name === undefined ? list(store, terminal) : parked(store, name, call),
    )
    return undefined
  },
})

async function change(
  { consumers }: Store,
  name: string,
  values: Values<typeof CHANGES>,
): Promise<void> {
  const { retry, skip, reset } = values
  const wanted = [retry === '*' ? undefined : retry, skip].filter((key) => key !== undefined)
  if (wanted.length > 0) {
    const parked = new Set((await consumers.parked(name).toArray()).map(({ key }) => key))
    const missing = wanted.find((key) => !parked.has(key))
    if (missing !== undefined) {
      throw new UsageError(`'${missing}' is not parked in the consumer '${name}'`)
    }
  }
  if (retry !== undefined) await consumers.retry(name, retry === '*' ? undefined : retry)
  if (skip !== undefined) await consumers.skip(name, skip)
  if (reset !== undefined) await consumers.reset(name, { from: startOf(reset) })
  if (values.delete && !(await consumers.delete(name))) {
    throw new Error(`there is no consumer '${name}'`)
  }
}

function explainRunning(error: unknown): never {
  if (!(error instanceof TetralogError) || error.code !== 'ERR_CONSUMER_RUNNING') throw error
  const where = error.pid === undefined ? 'another process' : `process ${error.pid}`
  throw new Error(`the consumer '${error.consumer}' runs in ${where}: end it there first`)
}

function startOf(text: string): 'start' | 'now' | number {
  if (text === 'start' || text === 'now') return text
  if (/^\d+$/.test(text)) return Number(text)
  throw new UsageError(`--reset must be 'start', 'now' or a position, not '${text}'`)
}

function list(store: Store, terminal: Terminal): Promise<void> {
  const headings = ['consumer', 'position', 'behind', 'unfinished', 'parked', 'error']
  const fields = mapped(store.consumers.list(), (consumer) => {
    const { name, position, lag, unfinished, parked, error } = consumer
    return { name, position, lag, unfinished, parked, error: error ?? '' }
  })
  return writeList(terminal, headings, fields, Object.values<Cell>)
}

function parked(store: Store, name: string, { terminal }: Call<Options>): Promise<void> {
  const headings = ['parked', 'position', 'waiting', 'attempts', 'since', 'error']
  const fields = mapped(store.consumers.parked(name), (one) => {
    const { key, position, waiting, attempts, parkedAt, error } = one
    return { key, position, waiting, attempts, parkedAt, error }
  })
  return writeList(terminal, headings, fields, Object.values<Cell>)
}

async function* mapped<T, R>(items: AsyncIterable<T>, map: (item: T) => R): AsyncGenerator<R> {
  for await (const item of items) yield map(item)
}
