// Shell completion scripts, generated from the commands.
import { type CliCommand, command, type Option, UsageError } from './command.js'

type Commands = Readonly<Record<string, CliCommand>>

const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`

function flags(name: string, { short }: Option): string[] {
  return short === undefined ? [`--${name}`] : [`--${name}`, `-${short}`]
}

function bash(commands: Commands): string {
  const cases = Object.entries(commands).map(([name, { options, actions }]) => {
    const words = Object.entries(options).flatMap(([option, definition]) =>
      flags(option, definition),
    )
    return `    ${name}) words=${quoted(words.join(' '))}${actions ? ` actions=${quoted(actions.join(' '))}` : ''} ;;`
  })
  return `_tetralog() {
  local current=\${COMP_WORDS[COMP_CWORD]} words= actions=
  if [ "$COMP_CWORD" -eq 1 ]; then
    COMPREPLY=($(compgen -W ${quoted(Object.keys(commands).join(' '))} -- "$current"))
    return
  fi
  case \${COMP_WORDS[1]} in
${cases.join('\n')}
  esac
  if [ "$COMP_CWORD" -eq 2 ] && [ -n "$actions" ]; then
    COMPREPLY=($(compgen -W "$actions" -- "$current"))
    return
  fi
  case $current in
    -*) COMPREPLY=($(compgen -W "$words" -- "$current")) ;;
    *) COMPREPLY=($(compgen -f -- "$current")) ;;
  esac
}
complete -o filenames -F _tetralog tetralog`
}

function zsh(commands: Commands): string {
  const escaped = (text: string): string => text.replaceAll(/[[\]:\\]/g, '\\$&')
  const names = Object.entries(commands).map(([name, { summary }]) =>
    quoted(`${name}:${escaped(summary)}`),
  )
  const cases = Object.entries(commands).map(([name, { options, actions }]) => {
    const specs = Object.entries(options).flatMap(([option, definition]) => {
      const { value, help, choices } = definition
      const choice = choices === undefined ? '' : `(${choices.join(' ')})`
      const argument = value === undefined ? '' : `:${value}:${choice}`
      return flags(option, definition).map((flag) =>
        quoted(`*${flag}[${escaped(help)}]${argument}`),
      )
    })
    if (actions) specs.push(quoted(`1:action:(${actions.join(' ')})`))
    return `    ${name}) _arguments ${[...specs, "'*:file:_files'"].join(' ')} ;;`
  })
  return `#compdef tetralog
_tetralog() {
  local -a commands=(${names.join(' ')})
  if (( CURRENT == 2 )); then
    _describe command commands
    return
  fi
  local command=$words[2]
  shift words
  (( CURRENT-- ))
  case $command in
${cases.join('\n')}
  esac
}
compdef _tetralog tetralog`
}

function fish(commands: Commands): string {
  const lines = Object.entries(commands).flatMap(([name, { summary, options, actions = [] }]) => [
    `complete -c tetralog -n __fish_use_subcommand -f -a ${name} -d ${quoted(summary)}`,
    ...actions.map(
      (action) =>
        `complete -c tetralog -n '__fish_seen_subcommand_from ${name}; and not __fish_seen_subcommand_from ${actions.join(' ')}' -f -a ${action}`,
    ),
    ...Object.entries(options).map(([option, { short, value, help, choices }]) =>
      [
        `complete -c tetralog -n '__fish_seen_subcommand_from ${name}' -l ${option}`,
        ...(short === undefined ? [] : [`-s ${short}`]),
        ...(value === undefined ? [] : ['-x']),
        ...(choices === undefined ? [] : [`-a ${quoted(choices.join(' '))}`]),
        `-d ${quoted(help)}`,
      ].join(' '),
    ),
  ])
  return lines.join('\n')
}

const SHELLS: Readonly<Record<string, (commands: Commands) => string>> = { bash, zsh, fish }

/** Declares the `completion` command. It takes the commands as a function, because it is one of them. */
export function completionOf(commands: () => Commands): CliCommand {
  return command({
    summary: 'print a completion script for bash, zsh or fish',
    usage: 'SHELL',
    options: {},
    examples: ['source <(tetralog completion bash)', 'tetralog completion fish | source'],
    notes: `Add one line to your shell's startup file:

- bash: 'source <(tetralog completion bash)'
- zsh, after compinit: 'source <(tetralog completion zsh)'
- fish: 'tetralog completion fish | source'`,
    async run({ args, terminal }) {
      const [shell = ''] = args
      const script = Object.hasOwn(SHELLS, shell) ? SHELLS[shell] : undefined
      if (script === undefined) {
        throw new UsageError(`there is no completion for '${shell}', only for bash, zsh and fish`)
      }
      await terminal.line(script(commands()))
      return undefined
    },
  })
}
