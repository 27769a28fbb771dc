// The options that name a cluster's journal. No message here shows the address, which may contain a password.

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { env } from 'node:process'
import { pathToFileURL } from 'node:url'
import { isUnavailable, unavailable, withAdvice } from '../cluster/errors.js'
import { homeOf, type OwnHome } from '../cluster/interface/journal-home.js'
import { addressOf as parseAddress } from '../cluster/journals/arguments.js'
import { checkedJournal } from '../cluster/options.js'
import type { Journal } from '../types/index.js'
import { type Options, type OptionValues, UsageError, variable } from './command.js'
import { withFlag } from './flag-names.js'
import { shellWord } from './text.js'

export const JOURNAL = {
  journal: {
    type: 'string',
    value: 'URL',
    help: "the cluster's journal: a PostgreSQL or NATS URL, or the path of a module; default: TETRALOG_JOURNAL",
  },
  'journal-name': {
    type: 'string',
    value: 'NAME',
    help: "the journal's name, which is the same on all nodes; default: TETRALOG_JOURNAL_NAME",
  },
} as const satisfies Options

/** The option of all commands that take the URL of a database for DIR. */
export const DATABASE = {
  'journal-name': {
    type: 'string',
    value: 'NAME',
    help: 'if DIR is a postgres:// URL: which of its stores, if it has several; default: TETRALOG_JOURNAL_NAME',
  },
} as const satisfies Options

type JournalValues = OptionValues<typeof JOURNAL>

const KINDS = [
  {
    schemes: /^postgres(?:ql)?:\/\//,
    async make(connectionString: string, name: string): Promise<Journal> {
      const { postgresJournal } = await import('../cluster/journals/postgres.js')
      return postgresJournal({ connectionString, name })
    },
  },
  {
    schemes: /^(?:nats|tls):\/\//,
    async make(servers: string, name: string): Promise<Journal> {
      const { natsJournal } = await import('../cluster/journals/nats.js')
      return natsJournal({ servers, name })
    },
  },
] as const

const kindOf = (word: string) => KINDS.find(({ schemes }) => schemes.test(word))
const addressOf = (values: JournalValues) => values.journal ?? variable('TETRALOG_JOURNAL')
const nameOf = (values: JournalValues) =>
  values['journal-name'] ?? (env.TETRALOG_JOURNAL_NAME || undefined)

export const isDatabaseUrl = (word: string): boolean => kindOf(word) === KINDS[0]

/** Returns a database's URL without its credentials and parameters. */
export function databaseLabel(url: string): string {
  const { hosts = [], rest = '' } = parseAddress(url) ?? {}
  return `postgres://${hosts.join()}${rest.split('?')[0]}`
}

export const isJournalUrl = (word: string): boolean => kindOf(word) !== undefined

/** Returns a message if `--journal-name` was passed for a module, which names its journal itself. */
export function unusedNameProblem(values: JournalValues): string | undefined {
  const address = addressOf(values)
  if (address === undefined || isJournalUrl(address) || values['journal-name'] === undefined)
    return undefined
  return '--journal-name has no effect when the journal is a module: set the name in the module'
}

/** Returns the journal from the flags or the environment, or undefined if neither names one. */
export async function journalOf(values: JournalValues): Promise<Journal | undefined> {
  const [address, name] = [addressOf(values), nameOf(values)]
  if (address === undefined) {
    if (name === undefined) return undefined
    throw new UsageError(
      'the journal has a name, but no address: pass --journal URL, or set TETRALOG_JOURNAL',
    )
  }
  const source = values.journal === undefined ? 'TETRALOG_JOURNAL' : '--journal'
  const kind = kindOf(address)
  if (kind === undefined) return journalIn(address, source)
  if (name === undefined) throw new UsageError(NAME_IS_MISSING)
  return make(kind, address, name, source)
}

const NAME_IS_MISSING =
  'the name of the journal is missing: pass --journal-name NAME, or set TETRALOG_JOURNAL_NAME. All nodes of a store use the same name'

function make(
  kind: (typeof KINDS)[number],
  address: string,
  name: string,
  source: string,
): Promise<Journal> {
  return kind.make(address, name).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ERR_INVALID_ARGUMENT') throw error
    throw new UsageError(
      withFlag(error, (argument) => (argument === 'settings.name' ? '--journal-name' : source)),
    )
  })
}

/** Returns the journal of the store in a database that was passed as DIR. If the database has only one, it needs no name. */
export async function journalAt(url: string, values: JournalValues): Promise<Journal> {
  const journalNamed = (name: string) => make(KINDS[0], url, name, 'DIR')
  const given = nameOf(values)
  if (given !== undefined) return journalNamed(given)
  const any = await journalNamed('any')
  const [name, ...others] = await (homeOf(any) as OwnHome)
    .stores()
    .catch((error: unknown) =>
      Promise.reject(withJournalAdvice(unavailable({ ...any, label: undefined }, error))),
    )
    .finally(() => any.close())
  if (name === undefined)
    throw new UsageError(
      'the database has no store: to make one, pass --create and --journal-name NAME',
    )
  if (others.length === 0) return journalNamed(name)
  throw new UsageError(
    `the database has several stores: choose one of ${[name, ...others].join(', ')} with --journal-name`,
  )
}

export async function requiredJournal(values: JournalValues): Promise<Journal> {
  const journal = await journalOf(values)
  if (journal !== undefined) return journal
  throw new UsageError('the journal is missing: pass --journal URL, or set TETRALOG_JOURNAL')
}

async function journalIn(path: string, source: string): Promise<Journal> {
  if (!existsSync(path)) {
    throw new UsageError(
      `${source} is neither a file nor a URL that begins with postgres://, postgresql://, nats:// or tls://`,
    )
  }
  const module = await import(pathToFileURL(resolve(path)).href).catch((error: unknown) => {
    const why = error instanceof Error ? error.message : String(error)
    throw new Error(`the module ${path} cannot be loaded: ${why}`, { cause: error })
  })
  return checkedJournal(module.default, `the default export of ${path}`)
}

/** Adds advice to the error of an unavailable journal. Other errors are returned unchanged. */
export function withJournalAdvice(error: unknown): unknown {
  if (!isUnavailable(error)) return error
  const advice = 'Check its address, and run this again when it is back.'
  return new Error(withAdvice(error, advice).message, { cause: error })
}

/**
 * Returns the flags that name this journal in a suggested command, without any password. With `isNew` they name a successor:
 * `shop-2` for `shop`.
 */
export function journalWords(values: JournalValues, isNew = false): string {
  const [address = '', name = ''] = [addressOf(values), nameOf(values)]
  if (!isJournalUrl(address)) return `--journal ${isNew ? 'NEW_MODULE' : shellWord(address)}`
  const isShown = values.journal !== undefined && !/@|password/i.test(address)
  const [, stem = name, count = 1] = /^(.*)-(\d{1,3})$/.exec(name) ?? []
  const next = `${stem.slice(0, 59)}-${Number(count) + 1}`
  return `--journal ${isShown ? shellWord(address) : '"$TETRALOG_JOURNAL"'} --journal-name ${isNew ? next : name}`
}
