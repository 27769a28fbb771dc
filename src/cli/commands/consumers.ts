import { OFFER_REVEALING, REVEAL_ERRORS, type SavedErrors } from '../../consumers/calls.js'
import { hasCode, TetralogError } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { contextOf, type Store } from '../../store.js'
import type { ConsumerInfo } from '../../types/index.js'
import { askWriter } from '../cluster/status.js'
import {
  command,
  type Invocation,
  type Options,
  type OptionValues,
  OUTPUT,
  UsageError,
} from '../command.js'
import { detailsOf, hexFilters, timeUntil, workerCount } from '../consumer-text.js'
import { WRITTEN_STORE, withReader, withWriter } from '../stores.js'
import { type Cell, Table, writeList } from '../table.js'
import type { Terminal } from '../terminal.js'

const CHANGES = {
  pause: { type: 'boolean', help: 'start no more events, in any process, until --resume' },
  resume: { type: 'boolean', help: 'end a pause' },
  retry: {
    type: 'string',
    value: 'KEY',
    help: "deliver the dead letter of KEY again; '*' retries all keys",
  },
  skip: {
    type: 'string',
    value: 'KEY',
    help: 'skip the dead letter of KEY, and continue after it',
  },
  'acknowledge-missed': {
    type: 'string',
    value: 'MARK',
    help: 'acknowledge the missed events up to the loss mark MARK',
  },
  reset: { type: 'string', value: 'POSITION', help: "continue from 'start', 'now' or a position" },
  delete: { type: 'boolean', help: 'delete the consumer' },
} as const satisfies Options

const DETAILS = {
  position: {
    type: 'string',
    value: 'POSITION',
    help: 'with --retry or --skip: only if the dead letter of KEY is the event at POSITION',
  },
  discard: {
    type: 'boolean',
    help: 'with --reset: give up the timers and dead letters before POSITION',
  },
} as const satisfies Options

export const consumers = command({
  summary: 'list consumers, or show and change one with its dead letters',
  usage: 'DIR [NAME]',
  options: { ...CHANGES, ...DETAILS, ...OUTPUT, ...WRITTEN_STORE },
  examples: [
    'tetralog consumers data',
    'tetralog consumers data mails',
    'tetralog consumers data mails --pause',
    'tetralog consumers data mails --retry order:1',
    'tetralog consumers data mails --skip order:1 --position 8',
  ],
  notes: `Without NAME it lists all consumers with their lag. If a consumer has timers, the columns 'timers'
and 'next' show how many are scheduled and when the first is due, such as 'in 14d', or '5m ago' if
it is overdue. The columns 'missed', 'workers' and 'paused' appear if a consumer needs them.

With NAME it shows that consumer's filter, timers and workers, and its dead letters (parked events).
A key that is not the entity, such as a timer's position, has the entity after it in brackets.
A dead letter with 0 attempts was never delivered, for example because its event has no valid due
time.

Only the process that writes the store knows which consumers are running, and on which workers. To
see that, pass the URL of its server as DIR. With a directory or a read-only server, both are left
out, and the figures are those that each consumer last saved.

--pause lets running handlers finish, and lasts until --resume, also across restarts. With other
changes, --pause comes first and --resume last.

--retry and --skip reach a running consumer, and exit with code 2 if KEY is not parked. Add
--position to be sure of the event, because the key's next one may have been parked since you looked.
If you pass both, the retry comes first, and stands even if the skip fails.

--acknowledge-missed ends the problem EVENTS_MISSED, unless the consumer has missed more events
since it showed that loss mark.

For --reset and --delete the consumer must be stopped, unless it is a pull consumer. A reset past timers, dead letters or other
unfinished events is refused without --discard.

The JSON output has one line per item:

- Without NAME, per consumer: 'name', 'position', 'lag', 'unfinished', 'parked', 'error', 'filters'
  and 'scheduled'. It also has 'missed', 'lossMark', 'due', 'nextDueAt', 'pausedAt' and
  'problem' if they are set, and 'running' and 'workers' if they are known.
- With NAME, per dead letter: 'key', 'position', 'entity', 'waiting', 'attempts', 'parkedAt' and 'error'.`,
  manual: ['docs/concepts/consumers.md'],
  async run(call) {
    const { args, values, terminal } = call
    const [, name] = args
    if (values.pause && values.resume) throw new UsageError('pass either --pause or --resume')
    if (values.discard && values.reset === undefined)
      throw new UsageError('--discard needs --reset')
    if (values.position !== undefined) {
      if ((values.retry === undefined) === (values.skip === undefined))
        throw new UsageError('--position needs either --retry or --skip')
      if (!/^\d+$/.test(values.position))
        throw new UsageError(`--position must be a position, not '${values.position}'`)
    }
    const mark = values['acknowledge-missed']
    if (mark !== undefined && !/^\d+$/.test(mark))
      throw new UsageError(`--acknowledge-missed must be a loss mark, not '${mark}'`)
    if (Object.keys(CHANGES).some((option) => option in values)) {
      if (name === undefined)
        throw new UsageError('NAME is missing: a change applies to one consumer')
      await withWriter(call, false, (store) =>
        change(store, name, values, terminal).catch(explainRunning),
      )
      if (values.delete) return undefined
    }
    await withReader(call, (store) =>
      withWritersKeys(store, () =>
        name === undefined ? list(store, terminal) : show(store, name, call),
      ),
    )
    return undefined
  },
})

/** The files have only encrypted messages, so the process that writes the directory is asked for them. */
async function withWritersKeys(store: Store, work: () => Promise<void>): Promise<void> {
  const { path, writer } = contextOf(store, 'consumers')
  const offer = new AbortController()
  const ask = async (saved: SavedErrors) =>
    (await askWriter(store, (live) => live.call(REVEAL_ERRORS, saved))) ?? saved.errors
  if (path !== undefined)
    writer.call(OFFER_REVEALING, undefined, { ask, signal: offer.signal }).catch(() => {})
  await work().finally(() => offer.abort())
}

async function change(
  { consumers }: Store,
  name: string,
  values: OptionValues<typeof CHANGES & typeof DETAILS>,
  terminal: Terminal,
): Promise<void> {
  const { retry, skip, position, reset, discard, 'acknowledge-missed': mark } = values
  const notParked = (key: string) =>
    new UsageError(`'${key}' is not parked in the consumer '${name}'`)
  if (values.pause) await consumers.pause(name)
  if (position !== undefined) {
    const event = { key: (retry ?? skip) as string, position: Number(position) }
    const { running } = await consumers[retry === undefined ? 'skip' : 'retry'](name, event).catch(
      (error: unknown) => {
        throw hasCode(error, 'ERR_NOT_PARKED') ? new UsageError((error as Error).message) : error
      },
    )
    if (!running) terminal.note(`The change is saved. Delivery continues when the consumer runs.`)
  } else if (retry === '*') await consumers.retry(name)
  else if (retry !== undefined && (await consumers.retry(name, retry)) === 0) throw notParked(retry)
  if (skip !== undefined && position === undefined) {
    await consumers.skip(name, skip).catch((error: unknown) => {
      const isInvalid = error instanceof TetralogError && error.code === 'ERR_INVALID_ARGUMENT'
      throw isInvalid && error.argument === 'key' ? notParked(skip) : error
    })
  }
  if (mark !== undefined) await consumers.acknowledgeMissed(name, Number(mark))
  if (reset !== undefined) await consumers.reset(name, { from: startOf(reset), discard })
  if (values.resume) await consumers.resume(name)
  if (values.delete && !(await consumers.delete(name))) {
    throw new Error(`there is no consumer '${name}'`)
  }
}

function explainRunning(error: unknown): never {
  if (!(error instanceof TetralogError) || error.code !== 'ERR_CONSUMER_RUNNING') throw error
  const where = error.pid === undefined ? 'another process' : `process ${error.pid}`
  throw new Error(`the consumer '${error.consumer}' runs in ${where}: stop it there first`)
}

function startOf(text: string): 'start' | 'now' | number {
  if (text === 'start' || text === 'now') return text
  if (/^\d+$/.test(text)) return Number(text)
  throw new UsageError(`--reset must be 'start', 'now' or a position, not '${text}'`)
}

/** Only the writer knows which consumers are running. A read-only store reports all as stopped and without workers. */
const hasLiveStatus = (store: Store): boolean => !store.readOnly

type Column = readonly [heading: string, cellOf: (consumer: ConsumerInfo) => Cell]

const FIGURES: readonly Column[] = [
  ['consumer', ({ name }) => name],
  ['position', ({ position }) => position],
  ['behind', ({ lag }) => lag],
  ['unfinished', ({ unfinished }) => unfinished],
  ['parked', ({ parked }) => parked],
]
const TIMERS: readonly Column[] = [
  ['timers', ({ due, scheduled }) => (due ? scheduled : '')],
  ['next', ({ nextDueAt }) => (nextDueAt ? timeUntil(nextDueAt) : '')],
]
const MISSED: Column = ['missed', ({ missed }) => missed]
const WORKERS: Column = ['workers', ({ workers }) => workerCount(workers)]
const PAUSED: Column = ['paused', ({ pausedAt }) => (pausedAt ? timeUntil(pausedAt) : '')]
const ERROR: Column = ['error', ({ problem, error }) => problem ?? error ?? '']

async function list(store: Store, terminal: Terminal): Promise<void> {
  if (!terminal.isTable) {
    for await (const consumer of store.consumers.list())
      await terminal.line(stringifyJson(fieldsOf(consumer, hasLiveStatus(store))))
    return
  }
  const all = await store.consumers.list().toArray()
  // Empty columns are left out, to leave room for names and errors.
  const columns = [
    ...FIGURES,
    ...(all.some(({ missed }) => missed > 0) ? [MISSED] : []),
    ...(all.some(({ due }) => due) ? TIMERS : []),
    ...(all.some(({ workers }) => workers.length > 0) ? [WORKERS] : []),
    ...(all.some(({ pausedAt }) => pausedAt) ? [PAUSED] : []),
    ERROR,
  ]
  const table = new Table(
    terminal,
    columns.map(([heading]) => heading),
  )
  for (const consumer of all) await table.add(columns.map(([, cellOf]) => cellOf(consumer)))
  await table.flush()
}

function fieldsOf(consumer: ConsumerInfo, isLive: boolean): object {
  const { name, position, lag, unfinished, parked, error = '', missed, lossMark } = consumer
  const { filters, due, scheduled, nextDueAt, pausedAt, running, workers, problem } = consumer
  return {
    ...{ name, position, lag, unfinished, parked, error },
    ...(missed > 0 && { missed, lossMark }),
    ...{ filters: hexFilters(filters), due, scheduled, nextDueAt, pausedAt },
    ...(isLive && { running, workers, problem }),
  }
}

async function show(store: Store, name: string, { terminal }: Invocation<Options>): Promise<void> {
  // The JSON output has only the dead letters. For an unknown name, `parked()` below throws and suggests a similar one.
  const consumer = terminal.isTable ? await store.consumers.get(name) : undefined
  if (consumer !== undefined) {
    for (const line of detailsOf(consumer, hasLiveStatus(store), terminal.width))
      await terminal.line(line)
    await terminal.line('')
  }
  const headings = ['parked', 'position', 'waiting', 'attempts', 'since', 'error']
  const fields = mapped(store.consumers.parked(name), (one) => {
    const { key, position, entity = '', waiting, attempts, parkedAt, error } = one
    return { key, position, entity, waiting, attempts, parkedAt, error }
  })
  return writeList(terminal, headings, fields, ({ key, entity, ...rest }) => [
    entity === '' || entity === key ? key : `${key} (${entity})`,
    ...Object.values<Cell>(rest),
  ])
}

async function* mapped<T, R>(items: AsyncIterable<T>, map: (item: T) => R): AsyncGenerator<R> {
  for await (const item of items) yield map(item)
}
