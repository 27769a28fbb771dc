// The help texts, generated from the commands.
import type { Command, Option } from './command.js'

export function overview(commands: Readonly<Record<string, Command>>): string {
  const lines = Object.entries(commands).map(
    ([name, { summary }]) => `  ${name.padEnd(13)}${summary}`,
  )
  return `tetralog inspects, copies and serves event stores

${lines.join('\n')}

'tetralog help COMMAND' shows its options and examples, 'tetralog --version' the version.
DIR is the directory of a store, also of one that a service has open, or the URL of a server.
Output is a table on a terminal, and JSON in a pipe, one object on each line.`
}

export function helpOf(
  name: string,
  { summary, words, options, examples, notes }: Command,
): string {
  const all = Object.entries(options)
  const heads = all.map(headOf)
  const width = Math.max(...heads.map((head) => head.length), 0) + 2
  const lines = all.map(([, { help }], nth) => `  ${(heads[nth] as string).padEnd(width)}${help}`)
  return [
    `tetralog ${name} ${words}${all.length > 0 ? ' [options]' : ''}: ${summary}`,
    ...(lines.length > 0 ? [lines.join('\n')] : []),
    ...(notes === undefined ? [] : [notes]),
    `Examples:\n${examples.map((example) => `  ${example}`).join('\n')}`,
  ].join('\n\n')
}

function headOf([name, { short, value }]: [string, Option]): string {
  const long = value === undefined ? `--${name}` : `--${name} ${value}`
  return short === undefined ? `    ${long}` : `-${short}, ${long}`
}
