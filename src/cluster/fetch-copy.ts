// Downloads the files of a node from its server.
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { getBuiltinModule, parseJson } from '../core/loop/platform.js'
import type { Address } from '../remote/rpc/address.js'
import { certificateRefusal } from '../remote/rpc/certificate-refusal.js'
import type { Progress } from '../types/index.js'
import { receiveCopy } from './copy-receiver.js'
import { COPY_TYPE } from './copy-stream.js'

/** The timeout for a silent connection. A working server sends something every second. */
const SILENCE_MS = 30_000
const PROBLEM_BYTES = 16 * 1024

export interface CopyOptions {
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((progress: Progress) => void) | undefined
}

/** The source did not deliver a usable copy. The caller may try another source. */
export class CopyError extends Error {}

/** Downloads a copy into `folder`. `names` has the caller's names for the credential options, for use in messages. */
export async function fetchCopy(
  address: Address,
  folder: string,
  { signal, onProgress = () => {} }: CopyOptions,
  names: CredentialNames,
): Promise<void> {
  const server = address.url.href.replace(/\/$/, '')
  const response = await requestCopy(server, address, signal, names).catch((error: Error) => {
    throw new CopyError(`${server} ${error.message}`)
  })
  try {
    await receiveCopy(response, folder, onProgress)
  } catch (error) {
    const { message, code, syscall } = error as NodeJS.ErrnoException
    const isCut = code === 'ECONNRESET' || code === 'ETIMEDOUT'
    if (syscall !== undefined && !isCut) throw error
    const why = isCut ? 'the connection was cut' : message
    throw new CopyError(`the clone from ${server} failed: ${why}`, { cause: error })
  } finally {
    response.destroy()
  }
}

type CredentialNames = Readonly<Record<'token' | 'ca', string>>

/** Requests the copy. Error messages are predicates, which the caller appends to the server's URL. */
async function requestCopy(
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
  let response: IncomingMessage | undefined
  // Without a listener, a late error would crash the process. The reader of the response receives it too.
  request.on('error', () => {})
  request.on('timeout', () =>
    (response ?? request).destroy(new Error(`it was silent for ${SILENCE_MS / 1000} seconds`)),
  )
  try {
    response = (await once(request, 'response'))[0] as IncomingMessage
  } catch (error) {
    const refusal = certificateRefusal(server, error as Error, request.socket, cert)
    if (refusal !== undefined) throw new Error(`sent no copy. ${refusal.message}`)
    const { message, code } = error as NodeJS.ErrnoException
    const why = (message || code || '').split(';')[0] as string
    const advice = /certificate/.test(why)
      ? `use the host name in its certificate, and pass the signing authority's certificate with ${names.ca}`
      : 'check that it is running, and whether its URL begins with http:// or https://'
    throw new Error(`cannot be reached (${why}): ${advice}`)
  }
  const { statusCode } = response
  if (statusCode === 200 && response.headers['content-type'] === COPY_TYPE) return response
  const detail = await detailOf(response)
  if (statusCode === 401 || statusCode === 403) {
    throw new Error(
      `needs the permission 'admin' to send a copy: pass a token that has it with ${names.token}`,
    )
  }
  throw new Error(
    detail === undefined || statusCode === 404
      ? `answered ${statusCode}, and does not look like a Tetralog node: check the URL`
      : `refused: ${detail}`,
  )
}

async function detailOf(response: IncomingMessage): Promise<string | undefined> {
  let text = ''
  try {
    for await (const chunk of response) {
      text += chunk
      if (text.length > PROBLEM_BYTES) return undefined
    }
    return (parseJson(text) as { detail?: string }).detail
  } catch {
    return undefined
  }
}
