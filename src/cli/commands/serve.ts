import { once } from 'node:events'
import { TetralogError } from '../../base/errors.js'
import { serve as serveInThread } from '../../open/serve.js'
import { serveOptions } from '../../open/serve-options.js'
import { contextOf, Store } from '../../store.js'
import type { ServeOptions } from '../../types/serving.js'
import { isUnfinishedClone } from '../cluster/clone.js'
import { command, type Options, OUTPUT, UsageError, type Values, wholeNumber } from '../command.js'
import { ofCommand } from '../journals.js'
import { integrityOf, KEYS, SIGNER } from '../keys.js'
import { NODE, nodeOptionsOf, peerProblem, tellChanges } from '../serve-node.js'
import { isStore, isWithoutJournal, MAX_PAYLOAD_BYTES, unfinishedClone } from '../stores.js'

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
  'tls-ca': {
    type: 'string',
    value: 'FILE',
    help: 'accept only clients with a certificate of this authority',
  },
  'jwt-secret': {
    type: 'string',
    value: 'FILE',
    help: 'accept tokens signed with this secret (HS256)',
  },
  jwks: {
    type: 'string',
    value: 'FILE',
    help: 'accept tokens of the identity provider with these keys; also a URL',
  },
  'jwt-issuer': { type: 'string', value: 'NAME', help: "the 'iss' of its tokens" },
  'jwt-audience': { type: 'string', value: 'NAME', help: "the 'aud' of its tokens" },
  'allow-origin': {
    type: 'string',
    multiple: true,
    value: 'URL',
    help: 'pages of this origin may call with a token (CORS)',
  },
  name: { type: 'string', value: 'NAME', help: "what the console calls the store, like 'staging'" },
  insecure: { type: 'boolean', help: 'serve beyond loopback without TLS, or without tokens' },
  'hide-token': { type: 'boolean', help: 'do not print the token for admin, as into a log' },
  create: { type: 'boolean', help: 'make the store if there is none' },
  'max-payload-bytes': {
    type: 'string',
    value: 'N',
    help: 'the largest payload; default: 16777216',
  },
  vault: { type: 'string', value: 'DIR', help: 'lets the console mark erased events; only read' },
  ...KEYS,
  ...SIGNER,
  ...NODE,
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
    'tetralog serve data --create --journal postgres://db/events --journal-name shop --node-url http://localhost:2113',
  ],
  notes: `One port has the console, the HTTP API, Store.connect(), gRPC, /metrics and /health. Permissions are read, append and admin.
The files are read again when they change. With --journal the store is a node of a cluster.`,
  async run({ words, values, terminal, signal }) {
    const directory = words[0] as string
    const options = optionsOf(values)
    const { create = false } = values
    const integrity = integrityOf(values, true)
    const maxPayloadBytes = wholeNumber(
      values['max-payload-bytes'],
      'max-payload-bytes',
      MAX_PAYLOAD_BYTES,
    )
    if (isUnfinishedClone(directory)) throw new Error(unfinishedClone(directory))
    if (values.vault !== undefined && !isStore(values.vault))
      throw new Error(`there is no vault in ${values.vault}`)
    const node = await nodeOptionsOf(values, options.tls)
    if (!create && !isStore(directory)) {
      const orClone = node.journal === undefined ? '' : ", and 'tetralog clone' copies another node"
      throw new Error(`there is no store in ${directory}: --create makes one${orClone}`)
    }
    const onProgress = terminal.progress
    const opening = {
      shared: true,
      create,
      maxPayloadBytes,
      integrity,
      signal,
      onProgress,
      ...node,
    }
    const store = await Store.open(directory, opening).catch((error) =>
      explain(directory, error, node.journal !== undefined),
    )
    let vault: Store | undefined
    let stopTelling: (() => void) | undefined
    try {
      if (values.vault !== undefined) vault = await Store.open(values.vault, { readOnly: true })
      const settings = { ...serveOptions(options), nodeToken: node.link?.token }
      const { serving, failure } = await serveInThread(
        contextOf(store, 'serve'),
        settings,
        vault && contextOf(vault, 'serve'),
      ).catch((error: unknown) => {
        throw new Error(problemOf(error), { cause: error })
      })
      try {
        const { url } = serving
        const token = values['hide-token'] ? undefined : serving.token
        const { cluster } = await store.stats()
        await terminal.tell(`Serving ${directory} at ${url}`, { url, token, cluster })
        if (terminal.isTable && cluster !== undefined) {
          await terminal.say(
            `It is the node ${cluster.node}, at entry ${cluster.item} of the journal ${cluster.journal}`,
          )
          const own = cluster.nodes.find(({ id }) => id === cluster.node)?.url ?? node.link?.url
          await terminal.say(
            own === undefined
              ? 'Without --node-url, it and the other nodes compete to write to the journal'
              : `The other nodes reach it at ${own}`,
          )
        }
        if (terminal.isTable && token)
          await terminal.say(`Token for admin, until it stops: ${token}`)
        await terminal.flush()
        const lack = node.link && (await peerProblem(node.link, values.tokens))
        if (lack !== undefined) terminal.note(lack)
        stopTelling = cluster && tellChanges(store, cluster, terminal)
        if (!signal.aborted) await Promise.race([once(signal, 'abort'), failure])
      } finally {
        stopTelling?.()
        await serving.close()
      }
    } finally {
      await store.close().finally(() => vault?.close())
    }
    return undefined
  },
})

function explain(directory: string, error: unknown, hasJournal: boolean): never {
  if (isWithoutJournal(error) && !hasJournal) {
    throw new Error(
      `${directory} is a node of a cluster: give its --journal and --journal-name, or make it an ordinary store with 'tetralog journal leave'`,
    )
  }
  if (!(error instanceof TetralogError) || error.code !== 'ERR_LOCKED') throw ofCommand(error)
  const holder = error.pid === undefined ? 'another process' : `process ${error.pid}`
  throw new Error(
    `${error.path} is open for writing in ${holder}, which does not share it or does not answer: open it there with 'shared: true', or serve it from there with store.serve()`,
  )
}

/** Checks the options before a store is made. */
function optionsOf(values: Values<typeof OPTIONS>): ServeOptions {
  const { host, port, tokens, name, insecure, 'allow-origin': origins } = values
  const { 'tls-cert': cert, 'tls-key': key, 'tls-ca': ca } = values
  const { 'jwt-secret': secret, jwks, 'jwt-issuer': issuer, 'jwt-audience': audience } = values
  if (ca !== undefined && cert === undefined) {
    throw new UsageError('--tls-ca needs TLS: give --tls-cert and --tls-key too')
  }
  if ((cert === undefined) !== (key === undefined)) {
    throw new UsageError('--tls-cert and --tls-key go together: give both')
  }
  if (port !== undefined && !/^\d+$/.test(port)) {
    throw new UsageError(`--port must be a number, not '${port}'`)
  }
  const tls = cert === undefined || key === undefined ? undefined : { cert, key, ca }
  const jwt =
    (secret ?? jwks ?? issuer ?? audience) === undefined
      ? undefined
      : { secret, jwks, issuer, audience }
  const options = {
    host,
    port: port === undefined ? port : Number(port),
    tls,
    tokens,
    jwt,
    origins,
    name,
    insecure,
  }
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
    .replace(/^options\.jwt\.jwks/, '--jwks')
    .replace(/^options\.jwt\./, '--jwt-')
    .replace(/^options\.origins/, '--allow-origin')
    .replace(/^options\.tls\./, '--tls-')
    .replace(/^options\.tls /, '--tls-cert and --tls-key ')
    .replace(/^options\./, '--')
    .replace('give tls and tokens', 'give --tls-cert, --tls-key and --tokens')
    .replace('give tls', 'give --tls-cert and --tls-key')
    .replace('give tokens', 'give --tokens')
    .replace('insecure: true', '--insecure')
}
