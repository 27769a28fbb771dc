import { once } from 'node:events'
import { serveOptions } from '../../arguments/serve-options.js'
import { TetralogError } from '../../engine/errors.js'
import { Store } from '../../store.js'
import type { ServeOptions } from '../../types/serving.js'
import { command, type Options, OUTPUT, UsageError, type Values } from '../command.js'
import { isStore } from '../stores.js'

const OPTIONS = {
  host: { type: 'string', value: 'ADDRESS', help: 'where to listen; default: both loopbacks' },
  port: { type: 'string', value: 'PORT', help: 'default: 2113; with 0 the system chooses one' },
  tokens: {
    type: 'string',
    value: 'FILE',
    help: "lines like 'append TOKEN shop'; then every caller needs one",
  },
  'tls-cert': { type: 'string', value: 'FILE', help: 'the certificate chain, in PEM' },
  'tls-key': { type: 'string', value: 'FILE', help: 'its key' },
  insecure: { type: 'boolean', help: 'serve beyond loopback without TLS, or without tokens' },
  create: { type: 'boolean', help: 'make the store if there is none' },
  ...OUTPUT,
} as const satisfies Options

export const serve = command({
  summary: 'serve a store over the network, until ^C',
  words: 'DIR',
  needsFiles: true,
  options: OPTIONS,
  examples: [
    'tetralog serve data --create',
    'tetralog serve data --host :: --tokens tokens --tls-cert fullchain.pem --tls-key privkey.pem',
  ],
  notes: `One port has the console, the HTTP API, Store.connect(), gRPC, /metrics and /health. Rights are read, append and admin.
The files are read again when they change.`,
  async run({ words, values, terminal, signal }) {
    const directory = words[0] as string
    const options = optionsOf(values)
    const { create = false } = values
    if (!create && !isStore(directory)) {
      throw new Error(`there is no store in ${directory}: --create makes one`)
    }
    const onProgress = terminal.progress
    const store = await Store.open(directory, { shared: true, create, signal, onProgress }).catch(
      explainLocked,
    )
    try {
      const serving = await store.serve(options).catch((error: unknown) => {
        throw new Error(problemOf(error), { cause: error })
      })
      try {
        const { url, token } = serving
        await terminal.tell(`Serving ${directory} at ${url}`, { url, token })
        if (terminal.isTable) await terminal.say(`Token for admin, until it stops: ${token}`)
        await terminal.flush()
        if (!signal.aborted) await once(signal, 'abort')
      } finally {
        await serving.close()
      }
    } finally {
      await store.close()
    }
    return undefined
  },
})

function explainLocked(error: unknown): never {
  if (!(error instanceof TetralogError) || error.code !== 'ERR_LOCKED') throw error
  const holder = error.pid === undefined ? 'another process' : `process ${error.pid}`
  throw new Error(
    `${error.path} is open for writing in ${holder}, which does not share it or does not answer: open it there with 'shared: true', or serve it from there with store.serve()`,
  )
}

/** Checks the options before a store is made. */
function optionsOf(values: Values<typeof OPTIONS>): ServeOptions {
  const { host, port, tokens, insecure, 'tls-cert': cert, 'tls-key': key } = values
  if ((cert === undefined) !== (key === undefined)) {
    throw new UsageError('--tls-cert and --tls-key go together: give both')
  }
  if (port !== undefined && !/^\d+$/.test(port)) {
    throw new UsageError(`--port must be a number, not '${port}'`)
  }
  const tls = cert === undefined || key === undefined ? undefined : { cert, key }
  const options = { host, port: port === undefined ? port : Number(port), tls, tokens, insecure }
  try {
    serveOptions(options)
  } catch (error) {
    throw new UsageError(problemOf(error))
  }
  return options
}

/** Says an error of the options in the words of this command. */
function problemOf(error: unknown): string {
  const { message } = error as Error
  if (!(error instanceof TetralogError) || error.code !== 'ERR_INVALID_ARGUMENT') return message
  return message
    .replace(/^options\.tls\./, '--tls-')
    .replace(/^options\.tls /, '--tls-cert and --tls-key ')
    .replace(/^options\./, '--')
    .replace('give tls and tokens', 'give --tls-cert, --tls-key and --tokens')
    .replace('give tls', 'give --tls-cert and --tls-key')
    .replace('give tokens', 'give --tokens')
    .replace('insecure: true', '--insecure')
}
