// Validates the path of a store's directory, or of another file.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { wellFormed } from '../core/validate/text.js'

/** Returns the absolute path, because the process may change its directory while the store is open. */
export function directoryOf(path: unknown, argument = 'path'): string {
  const text = isUrl(path) ? pathOfUrl(path, argument) : path
  if (typeof text !== 'string') {
    throw invalidArgument(argument, `must be a string or a URL, not ${describe(text)}`)
  }
  if (text === '') throw invalidArgument(argument, "is empty: '.' is the current directory")
  if (text.includes('\0')) throw invalidArgument(argument, 'has a NUL character, which no path has')
  // The message must not quote it, because it may have a password.
  if (/^postgres(ql)?:\/\//.test(text))
    throw invalidArgument(
      argument,
      'is the URL of a database, not a directory: write Store.open({ journal: postgresJournal({ connectionString, name }) })',
    )
  const mistake = mistakenPath(text)
  // An odd name is accepted if such a directory exists.
  if (mistake !== undefined && !existsSync(text)) {
    throw invalidArgument(argument, `is ${describe(text)}, ${mistake}`)
  }
  return resolve(wellFormed(text, argument))
}

/** Validates an output target. Returns a stream unchanged, and a file as its absolute path. */
export function fileOrStream(target: unknown): string | NodeJS.WritableStream {
  if (Object.prototype.toString.call(target) === '[object WritableStream]') {
    const problem = "is a web stream: convert it with Writable.fromWeb() from 'node:stream'"
    throw invalidArgument('target', problem)
  }
  const isStream = typeof (target as NodeJS.WritableStream | null | undefined)?.write === 'function'
  return isStream ? (target as NodeJS.WritableStream) : directoryOf(target, 'target')
}

/** Whether a value is a URL, of this realm or of another one, as in tests that pretend to be a browser. */
export function isUrl(value: unknown): value is URL {
  return Object.prototype.toString.call(value) === '[object URL]'
}

function pathOfUrl({ protocol, href }: URL, argument: string): string {
  if (protocol !== 'file:') throw invalidArgument(argument, `must be a file: URL, not ${protocol}`)
  try {
    return fileURLToPath(href)
  } catch (cause) {
    const problem = `is not the URL of a local directory: ${(cause as Error).message}`
    throw invalidArgument(argument, problem, undefined, { cause })
  }
}

/** Recognises common mistakes in a path, and returns an explanation. Returns undefined if the path is plausible. */
function mistakenPath(path: string): string | undefined {
  if (path === ':memory:') return 'not a directory: use Store.memory() for a store in memory'
  if (/^file:/i.test(path)) return `a URL in a string: pass new URL(${describe(path)})`
  if (/^[a-z][a-z\d+.-]+:\/\//i.test(path)) {
    return 'a URL, but it must be a path on this machine'
  }
  if (/^[a-z]:[\\/]/i.test(path) && process.platform !== 'win32') return 'a Windows path'
  const [first = ''] = path.split(/[\\/]/, 1)
  if (first === '~') return "but only a shell expands '~': use join(homedir(), …) of node:os"
  if (/^(\$\w+|\$\{\w+\}|%\w+%)$/.test(first)) {
    return `but only a shell expands variables: use process.env.${first.replaceAll(/\W/g, '')}`
  }
  if (/^(undefined|null|\[object \w+\])$/.test(first))
    return 'made from a value that is not a string'
  return undefined
}
