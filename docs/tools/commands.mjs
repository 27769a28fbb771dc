// @ts-check
// Generates reference/commands.md from the declarations that `tetralog help` prints.
import { BUCKET } from '../../dist/src/cli/buckets.js'
import { OUTPUT } from '../../dist/src/cli/command.js'
import { FILTERS } from '../../dist/src/cli/filters.js'
import { KEYS } from '../../dist/src/cli/keys.js'
import { COMMANDS } from '../../dist/src/cli/run.js'
import { SERVER } from '../../dist/src/cli/servers.js'
import { blocks, code, codeBlock, escaped, manualLink, page, slugOf, table } from './markdown.mjs'

/** @import { CliCommand, Options } from '../../dist/src/cli/command.js' */

/** @type {Record<string, Options>} The options that many commands share, which the page lists once. */
const SHARED = {
  'Filter options': FILTERS,
  'Output options': OUTPUT,
  'Key options': KEYS,
  'Bucket option': BUCKET,
  'Server options': SERVER,
}

/** @returns {import('./project.mjs').Files} */
export function commandPages() {
  const commands = Object.entries(COMMANDS)
  const text = page('Commands', 'src/cli/commands/', [
    'This page lists every command of `tetralog`, with the same text as `tetralog help COMMAND`. [Command line](../operating/command-line.md) explains how to use them, and has the exit codes.',
    "`DIR` is a store's directory or, for most commands, the URL of a server. Arguments in brackets are optional.",
    table(
      ['command', 'purpose'],
      commands.map(([name, { summary }]) => [`[${code(name)}](#${name})`, markdownOf(summary)]),
    ),
    ...commands.map(([name, command]) => sectionOf(name, command)),
    '## Shared options',
    ...Object.entries(SHARED).flatMap(([title, options]) => [`### ${title}`, tableOf(options)]),
  ])
  return new Map([['reference/commands.md', text]])
}

/**
 * @param {string} name
 * @param {CliCommand} command
 */
function sectionOf(name, { summary, usage, options, needsFiles, notes, examples, manual }) {
  const shared = Object.entries(SHARED).filter(([, group]) =>
    Object.entries(group).every(([flag, option]) => options[flag] === option),
  )
  const own = Object.entries(options).filter(([flag]) => !shared.some(([, all]) => flag in all))
  const links = shared.map(([title]) => `[${title.toLowerCase()}](#${slugOf(title)})`)
  const synopsis = ['tetralog', name, usage, Object.keys(options).length > 0 && '[options]']
  return blocks([
    `## ${name}`,
    codeBlock('text', synopsis.filter(Boolean).join(' ')),
    `${markdownOf(summary.replace(/^./, (first) => first.toUpperCase()))}.${needsFiles ? " `DIR` cannot be a server's URL." : ''}`,
    notes && markdownOf(notes),
    tableOf(Object.fromEntries(own)),
    links.length > 0 && `Shared options: ${links.join(', ')}.`,
    codeBlock('bash', examples.join('\n')),
    manual && `See also: ${manual.map((path) => manualLink(path, 'docs/reference')).join(', ')}.`,
  ])
}

/** @param {Options} options */
const tableOf = (options) =>
  table(
    ['option', 'meaning'],
    Object.entries(options).map(([name, { short, value, multiple, help }]) => [
      `${short ? `${code(`-${short}`)}, ` : ''}${code(value ? `--${name} ${value}` : `--${name}`)}`,
      `${markdownOf(help)}${multiple ? ' (repeatable)' : ''}`,
    ]),
  )

/** Text in single quotes, flags, environment variables and placeholders. */
const LITERAL =
  /(?<!\w)'([^'\n]+)'(?!\w)|(?<![\w-])--[a-z][a-z-]*|\b(?:[A-Z]+_[A-Z_]+|TMPDIR|COUNT|DIR|FILE|JTI|KEY|NAME|PATH|PAYLOAD|POSITION|SOURCE|VERIFIER)\b/g

/**
 * Converts the plain text of the help to Markdown.
 *
 * @param {string} text
 */
const markdownOf = (text) => escaped(text.replace(LITERAL, (all, quoted) => code(quoted ?? all)))
