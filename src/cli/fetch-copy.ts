// Downloads the files of a node from its server.
import { once } from 'node:events'
import { get as getPlain, type IncomingMessage } from 'node:http'
import { get as getSecure } from 'node:https'
import { parseJson } from '../base/platform.js'
import { COPY_TYPE } from '../cluster/copy-stream.js'
import { certificateRefusal } from '../rpc/certificate-refusal.js'
import { receiveCopy } from './cluster/copy-receiver.js'
import type { Call } from './command.js'
import { inFlags, type SERVER, type Servers, serversOf } from './servers.js'

/** A server gives a sign every second. */
const SILENCE_MS = 30_000
const PROBLEM_BYTES = 16 * 1024

/** Returns the function that fills a folder from the first of the servers that begins a copy. */
export async function copyFromServer(
  call: Call<typeof SERVER>,
): Promise<(folder: string) => Promise<void>> {
  const { signal, terminal } = call
  const servers = await serversOf(call)
  return async (folder) => {
    const problems: string[] = []
    for (const url of servers.urls) {
      const name = url.href.replace(/\/$/, '')
      const answer = await ask(name, servers, signal).catch((error: Error) => {
        problems.push(`${name} ${error.message}`)
      })
      signal.throwIfAborted()
      if (answer === undefined) continue
      try {
        return await receiveCopy(answer, folder, terminal.progress)
      } catch (error) {
        const { message, code, syscall } = error as NodeJS.ErrnoException
        const isCut = code === 'ECONNRESET' || code === 'ETIMEDOUT'
        if (syscall !== undefined && !isCut) throw error
        const why = isCut ? 'the connection was cut' : message
        throw new Error(
          `the clone from ${name} has failed: ${why}. Nothing is kept: run it again`,
          { cause: error },
        )
      } finally {
        answer.destroy()
      }
    }
    throw new Error(problems.join('; '))
  }
}

/** Its errors follow the name of the server. */
async function ask(
  server: string,
  { token, ca, cert, key }: Servers,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  const get = server.startsWith('https:') ? getSecure : getPlain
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
    if (refusal !== undefined) throw new Error(`sends no copy. ${inFlags(refusal.message)}`)
    const { message, code } = error as NodeJS.ErrnoException
    const why = (message || code || '').split(';')[0] as string
    const cure = /certificate/.test(why)
      ? 'use the name that its certificate has, and give the one that it is signed with by --ca FILE'
      : 'check that it runs, and whether its URL begins with http:// or https://'
    throw new Error(`cannot be reached (${why}): ${cure}`)
  }
  const { statusCode } = answer
  if (statusCode === 200 && answer.headers['content-type'] === COPY_TYPE) return answer
  const detail = await detailOf(answer)
  if (statusCode === 401 || statusCode === 403) {
    throw new Error(
      "needs the permission 'admin' to send a copy: give a token that has it with --token or TETRALOG_TOKEN",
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
