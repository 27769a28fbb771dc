// The help texts, generated from the commands.
import type { CliCommand, Option } from './command.js'

export function overview(commands: Readonly<Record<string, CliCommand>>): string {
  const lines = Object.entries(commands).map(
    ([name, { summary }]) => `  ${name.padEnd(13)}${summary}`,
  )
  return `tetralog inspects, copies and serves event stores

${lines.join('\n')}

'tetralog help COMMAND' shows a command's options and examples. 'tetralog --version' shows the version.
DIR is the directory of a store, which a service may have open, or the URL of a server.
Output is a table on a terminal. In a pipe it is JSON, with one object per line.`
}

export function helpOf(
  name: string,
  { summary, usage, options, examples, notes, manual }: CliCommand,
): string {
  const all = Object.entries(options)
  const labels = all.map(labelOf)
  const width = Math.max(...labels.map((label) => label.length), 0) + 2
  const lines = all.map(([, { help }], nth) => `  ${(labels[nth] as string).padEnd(width)}${help}`)
  return [
    `tetralog ${name} ${usage}${all.length > 0 ? ' [options]' : ''}: ${summary}`,
    ...(lines.length > 0 ? [lines.join('\n')] : []),
    ...(notes === undefined ? [] : [notes]),
    `Examples:\n${examples.map((example) => `  ${example}`).join('\n')}`,
    ...(manual === undefined ? [] : [`See also, in the package: ${manual.join(', ')}`]),
  ].join('\n\n')
}

function labelOf([name, { short, value }]: [string, Option]): string {
  const long = value === undefined ? `--${name}` : `--${name} ${value}`
  return short === undefined ? `    ${long}` : `-${short}, ${long}`
}
