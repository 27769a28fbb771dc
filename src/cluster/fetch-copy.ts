// Downloads the files of a node from its server.
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { getBuiltinModule, parseJson } from '../base/platform.js'
import type { Address } from '../rpc/address.js'
import { certificateRefusal } from '../rpc/certificate-refusal.js'
import type { Progress } from '../types/index.js'
import { receiveCopy } from './copy-receiver.js'
import { COPY_TYPE } from './copy-stream.js'

/** A server sends a heartbeat every second. */
const SILENCE_MS = 30_000
const PROBLEM_BYTES = 16 * 1024

export interface CopyOptions {
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((progress: Progress) => void) | undefined
}

/** The source has given no usable copy. Another source may. */
export class CopyError extends Error {}

/** Fills a folder from a server. `names` says how the caller supplies credentials, for messages. */
export async function fetchCopy(
  address: Address,
  folder: string,
  { signal, onProgress = () => {} }: CopyOptions,
  names: CredentialNames,
): Promise<void> {
  const server = address.url.href.replace(/\/$/, '')
  const answer = await ask(server, address, signal, names).catch((error: Error) => {
    throw new CopyError(`${server} ${error.message}`)
  })
  try {
    await receiveCopy(answer, folder, onProgress)
  } catch (error) {
    const { message, code, syscall } = error as NodeJS.ErrnoException
    const isCut = code === 'ECONNRESET' || code === 'ETIMEDOUT'
    if (syscall !== undefined && !isCut) throw error
    const why = isCut ? 'the connection was cut' : message
    throw new CopyError(`the clone from ${server} has failed: ${why}`, { cause: error })
  } finally {
    answer.destroy()
  }
}

type CredentialNames = Readonly<Record<'token' | 'ca', string>>

/** Its errors follow the name of the server. */
async function ask(
  server: string,
  { token, ca, cert, key }: Address,
  signal: AbortSignal | undefined,
  names: CredentialNames,
): Promise<IncomingMessage> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  const { get } = server.startsWith('https:')
    ? getBuiltinModule('node:https')
    : getBuiltinModule('node:http')
  const request = get(`${server}/copy`, {
    headers,
    ca,
    cert,
    key,
    signal,
    agent: false,
    timeout: SILENCE_MS,
  })
  let answer: IncomingMessage | undefined
  // Those after the head of the answer reach its reader too.
  request.on('error', () => {})
  request.on('timeout', () =>
    (answer ?? request).destroy(new Error(`it was silent for ${SILENCE_MS / 1000} seconds`)),
  )
  try {
    answer = (await once(request, 'response'))[0] as IncomingMessage
  } catch (error) {
    const refusal = certificateRefusal(server, error as Error, request.socket, cert)
    if (refusal !== undefined) throw new Error(`sends no copy. ${refusal.message}`)
    const { message, code } = error as NodeJS.ErrnoException
    const why = (message || code || '').split(';')[0] as string
    const cure = /certificate/.test(why)
      ? `use the name that its certificate has, and give the one that it is signed with by ${names.ca}`
      : 'check that it runs, and whether its URL begins with http:// or https://'
    throw new Error(`cannot be reached (${why}): ${cure}`)
  }
  const { statusCode } = answer
  if (statusCode === 200 && answer.headers['content-type'] === COPY_TYPE) return answer
  const detail = await detailOf(answer)
  if (statusCode === 401 || statusCode === 403) {
    throw new Error(
      `needs the permission 'admin' to send a copy: give a token that has it with ${names.token}`,
    )
  }
  throw new Error(
    detail === undefined || statusCode === 404
      ? `answers ${statusCode}, and does not look like a Tetralog node: check the URL`
      : `refuses: ${detail}`,
  )
}

async function detailOf(answer: IncomingMessage): Promise<string | undefined> {
  let text = ''
  try {
    for await (const chunk of answer) {
      text += chunk
      if (text.length > PROBLEM_BYTES) return undefined
    }
    return (parseJson(text) as { detail?: string }).detail
  } catch {
    return undefined
  }
}
