// Finds the requested command, runs it, and reports errors.

import { constants } from 'node:os'
import { version } from '../core/addon/binding.js'
import { printable } from '../core/errors/printable.js'
import { suggest } from '../core/validate/suggestion.js'
import { isServerUrl } from '../remote/rpc/address.js'
import { parseCommandLine } from './arguments.js'
import { type CliCommand, FAILED, UsageError } from './command.js'
import { append } from './commands/append.js'
import { backup } from './commands/backup.js'
import { browse } from './commands/browse.js'
import { checkProof } from './commands/check-proof.js'
import { clone } from './commands/clone.js'
import { compact } from './commands/compact.js'
import { consumers } from './commands/consumers.js'
import { deleteCommand } from './commands/delete.js'
import { exportCommand } from './commands/export.js'
import { follow } from './commands/follow.js'
import { importCommand } from './commands/import.js'
import { indexes } from './commands/indexes.js'
import { info } from './commands/info.js'
import { journal } from './commands/journal.js'
import { lineage } from './commands/lineage.js'
import { entities, facts, scopes, tags } from './commands/names.js'
import { nodes } from './commands/nodes.js'
import { head, prove } from './commands/proofs.js'
import { keygen, protect } from './commands/protect.js'
import { read } from './commands/read.js'
import { redact } from './commands/redact.js'
import { repair } from './commands/repair.js'
import { restore } from './commands/restore.js'
import { scavenge } from './commands/scavenge.js'
import { serve } from './commands/serve.js'
import { takeover } from './commands/takeover.js'
import { token } from './commands/token.js'
import { verify } from './commands/verify.js'
import { completionOf } from './completion.js'
import { helpOf, overview } from './help.js'
import { databaseLabel, isDatabaseUrl, isJournalUrl } from './journals.js'
import { withKeyAdvice } from './keys.js'
import { OutputClosed, type StandardStreams, Terminal } from './terminal.js'
import { withoutPasswords } from './text.js'

/** All commands, in the order of the help and the reference. */
export const COMMANDS: Readonly<Record<string, CliCommand>> = {
  info,
  read,
  follow,
  lineage,
  browse,
  serve,
  token,
  entities,
  facts,
  scopes,
  tags,
  append,
  export: exportCommand,
  import: importCommand,
  backup,
  restore,
  takeover,
  consumers,
  indexes,
  delete: deleteCommand,
  redact,
  compact,
  scavenge,
  verify,
  repair,
  keygen,
  protect,
  head,
  prove,
  'check-proof': checkProof,
  clone,
  nodes,
  journal,
  completion: completionOf(() => COMMANDS),
}

/** Flags whose value may be a URL that does not name a store. */
const URL_FLAGS = [
  '--node-url',
  '--journal',
  '--jwks',
  '--jwt-issuer',
  '--jwt-audience',
  '--jwt-claim',
  '--allow-origin',
]
const WRONG_USAGE = 2

/** A signal has ended the command. */
export class Interrupted extends Error {
  /** The exit code, as shells report it. */
  readonly code: number

  constructor(signal: 'SIGINT' | 'SIGTERM' | 'SIGHUP') {
    super(`interrupted by ${signal}`)
    this.code = 128 + constants.signals[signal]
  }
}

/** Runs a command line, and returns its exit code. Aborting `stop` ends the command early. */
export async function run(
  args: readonly string[],
  streams: StandardStreams,
  stop: AbortController,
): Promise<number> {
  // If stderr itself fails, there is nowhere to report that.
  streams.stderr.on('error', () => {})
  try {
    return await runCommand(args, streams, stop)
  } catch (thrown) {
    const { aborted, reason } = stop.signal
    if (reason instanceof OutputClosed) return 0
    if (reason instanceof Interrupted) return reason.code
    const error = aborted ? reason : thrown
    const message = error instanceof Error ? withKeyAdvice(error.message, error) : String(error)
    streams.stderr.write(
      `tetralog: ${printable(withoutPasswords(message).replaceAll(/\s*\n\s*/g, ' '))}\n`,
    )
    if (!(error instanceof UsageError)) return FAILED
    streams.stderr.write(
      "'tetralog help' lists the commands, and 'tetralog help COMMAND' explains one\n",
    )
    return WRONG_USAGE
  }
}

async function runCommand(
  [name, ...argv]: readonly string[],
  streams: StandardStreams,
  stop: AbortController,
): Promise<number> {
  if (name === undefined || name === 'help' || name === '--help' || name === '-h') {
    const [topic] = argv
    const text = topic === undefined ? overview(COMMANDS) : helpOf(topic, commandOf(topic))
    await print(text, streams, stop)
    return name === undefined ? WRONG_USAGE : 0
  }
  if (name === '--version') {
    await print(version(), streams, stop)
    return 0
  }
  const command = commandOf(name)
  const options = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv
  if (options.includes('--help') || options.includes('-h')) {
    await print(helpOf(name, command), streams, stop)
    return 0
  }
  const isServer = (word: string, nth: number): boolean =>
    isServerUrl(word) && !URL_FLAGS.includes(argv[nth - 1] ?? '')
  if (command.needsFiles && argv.some(isServer)) {
    throw new UsageError(
      `'tetralog ${name}' works on files, and takes no URL: run it on the machine that has the store, with its directory`,
    )
  }
  const { args, values } = parseCommandLine(command, argv)
  // In other commands, only the first argument is a location. The rest are names or payloads, which may look like URLs.
  const locations = command.needsFiles || 'journal' in command.options ? args : args.slice(0, 1)
  const takesDatabase =
    command === serve || (command !== journal && 'journal-name' in command.options)
  const database = takesDatabase && isDatabaseUrl(args[0] ?? '') ? args[0] : undefined
  if (database !== undefined) args[0] = databaseLabel(database)
  if (takesDatabase && command !== serve && database === undefined && 'journal-name' in values)
    throw new UsageError(
      '--journal-name is for a database: pass its postgres:// URL as DIR, or leave the option out',
    )
  if (locations.slice(database === undefined ? 0 : 1).some(isJournalUrl)) {
    throw new UsageError('the address of a journal is not a directory: put it after --journal')
  }
  const { signal } = stop
  const terminal = new Terminal(streams, stop, values as { json?: boolean; table?: boolean })
  const code = await command.run({ args, database, values, terminal, signal })
  // A signal is the normal way to stop a server, but `flush()` would throw it as an error.
  if (command !== serve) await terminal.flush()
  return code ?? 0
}

async function print(text: string, streams: StandardStreams, stop: AbortController): Promise<void> {
  const terminal = new Terminal(streams, stop, {})
  await terminal.line(text)
  await terminal.flush()
}

function commandOf(name: string): CliCommand {
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined
  if (command !== undefined) return command
  const suggestion = suggest(name, Object.keys(COMMANDS))
  const hint = suggestion === undefined ? '' : `; did you mean '${suggestion}'?`
  // What follows '=' may be a token.
  throw new UsageError(`there is no command '${name.split('=')[0]}'${hint}`)
}
