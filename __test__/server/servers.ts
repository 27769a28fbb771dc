// Servers for tests, which are closed when the test ends, and callers of them.
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { renameSync, writeFileSync } from 'node:fs'
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import { type ClientHttp2Session, type ClientHttp2Stream, connect as connect2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { onTestFinished, vi } from 'vitest'
import type { Store } from '../../index.js'
import { LIMITS, type Limits } from '../../src/server/core/limits.js'
import { listen } from '../../src/server/listen.js'
import { serveOptions } from '../../src/server/program/options.js'
import type { ServeOptions, Serving } from '../../src/types/serving.js'
import { memoryStore, temporaryFolder } from '../helpers/stores.js'

export const TOKENS = {
  read: 'read-0123456789abcdef',
  append: 'append-0123456789abcdef',
  admin: 'admin-0123456789abcdef',
}

export const bearer = (token: string) => ({ authorization: `Bearer ${token}` })
/** How KurrentDB's clients send a token. */
export const basic = (password: string) => ({
  authorization: `Basic ${Buffer.from(`user:${password}`).toString('base64')}`,
})
export const FOLLOW = { accept: 'text/event-stream' }
export const PLACED = { entity: 'order:1', fact: 'placed' }

export const eventually = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 20_000, interval: 20 })

export const isInstalled = (program: string): boolean =>
  spawnSync('sh', ['-c', `command -v ${program}`]).status === 0

/** Writes a file at once, as tools do that renew certificates. */
export function replaceFile(path: string, content: string | Buffer): string {
  writeFileSync(`${path}.new`, content)
  try {
    renameSync(`${path}.new`, path)
  } catch (error) {
    // Windows refuses to replace a file that a server is reading at this moment.
    if (process.platform !== 'win32') throw error
    writeFileSync(path, content)
  }
  return path
}

export function tokensFile(): string {
  const lines = Object.entries(TOKENS).map(([right, token]) => `${right} ${token} some name\r\n`)
  return replaceFile(join(temporaryFolder(), 'tokens'), `# A comment\n\n${lines.join('')}`)
}

export function certificate(kind = 'ec -pkeyopt ec_paramgen_curve:prime256v1'): {
  cert: string
  key: string
} {
  const folder = temporaryFolder()
  const files = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') }
  const words = `req -x509 -newkey ${kind} -nodes -days 2 -subj /CN=localhost -addext subjectAltName=DNS:localhost`
  execFileSync('openssl', [...words.split(' '), '-out', files.cert, '-keyout', files.key], {
    stdio: 'ignore',
  })
  return files
}

export interface Asked {
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
  /** What is no text and no bytes is sent as JSON. */
  readonly body?: unknown
}

export interface Answered {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
  // biome-ignore lint/suspicious/noExplicitAny: tests look into it
  readonly json: any
}

export interface Opened {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: IncomingMessage | ClientHttp2Stream
}

export interface Served extends Serving {
  readonly store: Store
  readonly port: number
  /** Gives an answer whose body nobody reads yet. */
  open(path: string, asked?: Asked): Promise<Opened>
  call(path: string, asked?: Asked): Promise<Answered>
  session(): ClientHttp2Session
  /** Sends bytes over a connection of their own, and collects what comes back. */
  raw(bytes: string): { socket: Socket; got(): string; closed: Promise<unknown> }
  metric(name: string): Promise<number>
}

interface Setup extends ServeOptions {
  readonly store?: Store
  readonly limits?: Partial<Limits>
  readonly http?: 1 | 2
}

/** Opens a server that has no credentials of its own to callers without a token, for tests of other subjects. */
export const openUnlessGuarded = (options: ServeOptions = {}): ServeOptions => ({
  anonymous: (options.tokens ?? options.jwt ?? options.tls?.ca) === undefined,
  ...options,
})

export async function served(setup: Setup = {}): Promise<Served> {
  const { store = await memoryStore(), limits, http = 1, ...options } = setup
  const settings = serveOptions({ port: 0, ...openUnlessGuarded(options) })
  const serving = await listen(store, settings, { ...LIMITS, pollMs: 20, ...limits })
  const port = Number(new URL(serving.url).port)
  const callers: { destroy(): void }[] = []
  onTestFinished(async () => {
    for (const caller of callers) caller.destroy()
    await serving.close()
  })
  let shared: ClientHttp2Session | undefined
  const session = (): ClientHttp2Session => {
    if (shared === undefined) {
      shared = connect2(`http://127.0.0.1:${port}`).on('error', () => {})
      callers.push(shared)
    }
    return shared
  }
  const open: Served['open'] = async (path, { body, headers = {}, ...asked } = {}) => {
    const { method = body === undefined ? 'GET' : 'POST' } = asked
    const bytes = typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body)
    if (http === 1) {
      const sent = request({ host: '127.0.0.1', port, path, method, headers, agent: false })
      callers.push(sent.on('error', () => {}))
      const [answer] = (await once(sent.end(bytes), 'response')) as [IncomingMessage]
      return { status: answer.statusCode as number, headers: answer.headers, body: answer }
    }
    const stream = session().request({ ':path': path, ':method': method, ...headers })
    stream.on('error', () => {})
    if (!stream.writableEnded) stream.end(bytes)
    const [answer] = await once(stream, 'response')
    return { status: answer[':status'], headers: answer, body: stream }
  }
  const call: Served['call'] = async (path, asked) => {
    const { status, headers, body } = await open(path, asked)
    const all = await text(body)
    const isJson = /[/+]json/.test(headers['content-type'] ?? '') && all !== ''
    return { status, headers, text: all, json: isJson ? JSON.parse(all) : undefined }
  }
  return {
    ...serving,
    store,
    port,
    open,
    call,
    session,
    raw(bytes) {
      const socket = connect(port, '127.0.0.1').on('error', () => {})
      callers.push(socket)
      socket.write(bytes)
      const closed = new Promise((resolve) => socket.on('close', resolve))
      return { socket, got: collected(socket), closed }
    },
    async metric(name) {
      const lines = (await call('/metrics', { headers: bearer(serving.token) })).text.split('\n')
      return Number(
        lines
          .find((line) => line.startsWith(`tetralog_${name} `))
          ?.split(' ')
          .at(-1),
      )
    },
  }
}

/** Reads a stream from now on. Gives the function that tells what has come. */
export function collected(stream: NodeJS.ReadableStream): () => string {
  let got = ''
  stream.setEncoding('utf8').on('data', (chunk) => {
    got += chunk
  })
  stream.on('error', () => {})
  return () => got
}

/** Gives the objects of NDJSON, or the data of a stream of events. */
export function objectsIn(text: string): Answered['json'][] {
  return [...text.matchAll(/^(?:data: )?(\{.*)\n/gm)].map(([, json = '']) => JSON.parse(json))
}

export const positionsIn = (text: string): number[] =>
  objectsIn(text).map(({ position }) => position)
