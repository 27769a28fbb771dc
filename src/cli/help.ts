// The help texts, which commander lays out from the declarations of the commands.
import { Command } from 'commander'
import { commanderOption } from './arguments.js'
import type { CliCommand } from './command.js'

/** The notes of the commands are wrapped at the same width. */
const COLUMNS = 100

const described = (name: string, usage: string, description: string): Command =>
  new Command(name)
    .usage(usage)
    .description(description)
    .helpOption(false)
    .helpCommand(false)
    .configureHelp({ helpWidth: COLUMNS })

export function overview(commands: Readonly<Record<string, CliCommand>>): string {
  const program = described('tetralog', 'COMMAND', 'inspect, copy and serve event stores')
  for (const [name, { summary }] of Object.entries(commands)) program.command(name).summary(summary)
  return `${program.helpInformation()}
'tetralog help COMMAND' shows a command's options and examples. 'tetralog --version' shows the version.
DIR is the directory of a store, which a service may have open, the URL of a server, or the
postgres:// URL of a database that holds a store.
Output is a table on a terminal. In a pipe it is JSON, with one object per line.`
}

export function helpOf(
  name: string,
  { summary, usage, options, examples, notes, manual }: CliCommand,
): string {
  const all = Object.entries(options)
  const synopsis = all.length > 0 ? `${usage} [options]`.trim() : usage
  const command = described(`tetralog ${name}`, synopsis, summary)
  for (const [flag, option] of all) command.addOption(commanderOption(flag, option))
  return [
    command.helpInformation().trimEnd(),
    ...(notes === undefined ? [] : [notes]),
    `Examples:\n${examples.map((example) => `  ${example}`).join('\n')}`,
    ...(manual === undefined ? [] : [`See also, in the package: ${manual.join(', ')}`]),
  ].join('\n\n')
}
