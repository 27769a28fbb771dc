// Connects commands to a server instead of a directory. No message here shows a token, or a URL that may have one.

import { TetralogError } from '../core/errors/errors.js'
import { readTextFile } from '../files/bounded-reads.js'
import { plainLine, plainText } from '../files/plain-text.js'
import { checkedCredentials, isServerUrl, type TlsSettings } from '../remote/rpc/address.js'
import { isAboutCertificate } from '../remote/rpc/certificate-refusal.js'
import { Store } from '../store.js'
import { type Invocation, type Options, UsageError, variable } from './command.js'
import { withFlag } from './flag-names.js'

/** Options of all commands that take a URL for DIR. */
export const SERVER = {
  token: {
    type: 'string',
    once: true,
    value: 'TOKEN',
    help: 'if DIR is a URL: the token for the server; default: TETRALOG_TOKEN',
  },
  ca: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'if DIR is a URL: the certificate authority to trust, in PEM',
  },
  cert: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'if DIR is a URL: a client certificate, in PEM',
  },
  key: { type: 'string', once: true, value: 'FILE', help: 'the private key of --cert, in PEM' },
} as const satisfies Options

type ServerCall = Invocation<typeof SERVER>

export function refuseServerOptions({ values }: ServerCall): void {
  const option = Object.keys(SERVER).find((name) => name in values)
  if (option === undefined) return
  if (option === 'key')
    throw new UsageError('--key goes with --cert and a URL. Did you mean --keys?')
  throw new UsageError(
    `--${option} is for a server: pass its URL as DIR, like http://localhost:2113, or leave --${option} out`,
  )
}

/** The servers that the first argument names, and the credentials for them. */
export interface ServerArguments extends TlsSettings {
  readonly urls: readonly URL[]
  readonly token: string | undefined
}

export async function serversOf(call: ServerCall): Promise<ServerArguments> {
  const { args, values } = call
  const urls = (args[0] as string).split(',').map(urlOf)
  const { token, source } = tokenOf(call)
  if (token !== undefined && !/^[!-~]+$/.test(token)) {
    throw new UsageError(`${source} must be the token alone: text without spaces, and not empty`)
  }
  const pems: Partial<Record<keyof TlsSettings, string>> = {}
  for (const name of ['ca', 'cert', 'key'] as const) {
    const file = values[name]
    if (file === undefined) continue
    if (!urls.some(({ protocol }) => protocol === 'https:'))
      throw new UsageError(`--${name} is for a URL that begins with https://`)
    pems[name] = await pemIn(file, name)
  }
  try {
    return { urls, ...checkedCredentials({ token, ...pems }, 'options') }
  } catch (error) {
    throw new UsageError(withFlag(error, (argument) => argument.replace('options.', '--')))
  }
}

export async function connect(call: ServerCall): Promise<Store> {
  const { urls, ...credentials } = await serversOf(call)
  return Store.connect(urls, { ...credentials, signal: call.signal }).catch((error: unknown) => {
    if (!(error instanceof TetralogError)) throw error
    throw new Error(explainServerError(call, error), { cause: error })
  })
}

function urlOf(part: string): URL {
  const word = part.trim()
  if (!isServerUrl(word) || !URL.canParse(word)) {
    throw new UsageError(
      'DIR is not a URL like http://localhost:2113, or several whole ones with commas',
    )
  }
  const url = new URL(word)
  if (url.username + url.password + url.search + url.hash === '') return url
  throw new UsageError(
    'the URL has more than a host and a path: a token belongs in --token or TETRALOG_TOKEN',
  )
}

function tokenOf({ values }: ServerCall): { token: string | undefined; source: string } {
  return values.token === undefined
    ? { token: variable('TETRALOG_TOKEN'), source: 'TETRALOG_TOKEN' }
    : { token: plainLine(values.token), source: '--token' }
}

async function pemIn(file: string, option: keyof TlsSettings): Promise<string> {
  const text = await readTextFile(file).then(plainText, (error: Error) => {
    throw new Error(`the file of --${option} cannot be read: ${error.message}`, { cause: error })
  })
  const kind = option === 'key' ? 'private key' : 'certificate'
  if (text.includes(`${kind.toUpperCase()}-----`)) return text
  throw new Error(`the file of --${option} has no ${kind} in PEM: ${file}`)
}

/** Returns the message for an error of a connection, with advice that names the command's flags. */
export function explainServerError(call: ServerCall, error: TetralogError): string {
  const url = call.args[0] as string
  if (isAboutCertificate(error)) return error.message
  if (error.code === 'ERR_FORBIDDEN') {
    const { token, source } = tokenOf(call)
    const needs = `this needs the permission '${error.needed}' at ${url}`
    if (token === undefined)
      return `${needs}: pass a token that has it with --token or TETRALOG_TOKEN. On the server's machine, pass the store's directory instead of the URL, or get the token from 'tetralog token DIR'`
    // For a signed token, the server's own message says why it was refused, or what it is limited to.
    if (/^ey[\w-]+\.[\w-]+\.[\w-]*$/.test(token)) return error.message
    // Any other token that the server knows has at least the permission to read.
    const fault = error.needed === 'read' ? 'is not known there' : 'does not have it'
    return `${needs}, and the token in ${source} ${fault}: pass another one with --token`
  }
  const reason = error.code === 'ERR_UNREACHABLE' ? error.reason : undefined
  if (reason === undefined) return error.message
  if (/wrong version number|packet length too long/.test(reason)) {
    return `the server at ${url} has no TLS: begin its URL with http://`
  }
  if (/altnames/.test(reason)) {
    return `the certificate of ${url} is for another name, so use that in the URL: ${reason.trim()}`
  }
  if (/certificate/.test(reason)) {
    const [short] = reason.split(';')
    const advice = /expired|not yet valid/.test(reason)
      ? 'the server needs a valid one'
      : 'pass the certificate of its authority with --ca FILE'
    return `the certificate of ${url} is not trusted (${short}): ${advice}`
  }
  const mayHaveTls = /^http:/i.test(url) && /socket hang up|ECONNRESET/.test(reason)
  return mayHaveTls
    ? `${error.message} If it has TLS, its URL begins with https://.`
    : error.message
}
