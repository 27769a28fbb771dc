import { once } from 'node:events'
import { messageOf } from '../../base/describe.js'
import { TetralogError } from '../../base/errors.js'
import { LOG_LEVELS, Logger } from '../../base/logger.js'
import { pid } from '../../base/platform.js'
import { serve as serveInThread } from '../../open/serve.js'
import { type ServeSettings, serveOptions } from '../../open/serve-options.js'
import { isUnfinishedClone } from '../../open/staging.js'
import { contextOf, Store } from '../../store.js'
import type { ClusterStats, Serving, StoreOptions } from '../../types/index.js'
import { bucketOf, inBucketFlags, UPLOADS, uploadsOf } from '../buckets.js'
import {
  byteCount,
  type Call,
  command,
  FAILED,
  type Options,
  OUTPUT,
  UsageError,
  type Values,
  variable,
  wholeNumber,
} from '../command.js'
import { ofCommand } from '../journals.js'
import { integrityOf, KEYS, readSince, SIGNER, SINCE, withKeyAdvice } from '../keys.js'
import { logProcess, logStore } from '../serve-log.js'
import { NODE, nodeOptionsOf, peerProblem } from '../serve-node.js'
import { isStore, isWithoutJournal, MAX_PAYLOAD_BYTES, unfinishedClone } from '../stores.js'
import { withoutPasswords } from '../text.js'

const OPTIONS = {
  host: { type: 'string', value: 'ADDRESS', help: 'where to listen; default: both loopbacks' },
  port: { type: 'string', value: 'PORT', help: 'default: 2113; with 0 the system chooses one' },
  tokens: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: "lines like 'append TOKEN shop'; then every caller needs one",
  },
  'tls-cert': { type: 'string', once: true, value: 'FILE', help: 'the certificate chain, in PEM' },
  'tls-key': { type: 'string', once: true, value: 'FILE', help: 'its key' },
  'tls-ca': {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'accept only clients with a certificate of this authority',
  },
  'jwt-secret': {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'accept tokens signed with this secret (HS256)',
  },
  jwks: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'accept tokens of the identity provider with these keys; also a URL',
  },
  'jwt-issuer': { type: 'string', multiple: true, value: 'NAME', help: "the 'iss' of its tokens" },
  'jwt-audience': {
    type: 'string',
    multiple: true,
    value: 'NAME',
    help: "their 'aud', or 'client_id' if they have none",
  },
  'jwt-claim': {
    type: 'string',
    once: true,
    value: 'NAME',
    help: "the claim with their permission, like 'app_metadata.tetralog'",
  },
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
  'read-only': {
    type: 'boolean',
    help: 'change no file: works beside any writer, and on a backup',
  },
  schemas: {
    type: 'string',
    once: true,
    value: 'MODULE',
    help: 'its default export has a schema for each fact; they validate all appends',
  },
  'log-level': {
    type: 'string',
    value: 'LEVEL',
    help: 'debug, info, warn or error; default: info',
  },
  'max-payload-bytes': {
    type: 'string',
    value: 'N',
    help: 'the largest payload; default: 16777216',
  },
  'compress-after': {
    type: 'string',
    value: 'BYTES',
    help: 'compress segments this far behind the head, like 1GB; or TETRALOG_COMPRESS_AFTER',
  },
  vault: {
    type: 'string',
    once: true,
    value: 'DIR',
    help: 'lets the console mark erased events; only read',
  },
  ...KEYS,
  ...SIGNER,
  ...SINCE,
  ...UPLOADS,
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
    'tetralog serve /mnt/backup/data --read-only',
    'tetralog serve data --host :: --tokens tokens --tls-cert fullchain.pem --tls-key privkey.pem',
    'tetralog serve data --create --journal postgres://db/events --journal-name shop --node-url http://localhost:2113',
  ],
  notes: `One port has the console, the HTTP API, Store.connect(), gRPC, /metrics and /health. Permissions are read, append and admin.
Tokens and certificates are read again when they change. With --journal the store is a node of a cluster. Logs are JSON lines on stderr.`,
  async run(call) {
    const { values, terminal, signal } = call
    const level = LOG_LEVELS.find((one) => one === (values['log-level'] ?? 'info'))
    if (level === undefined) throw new UsageError('--log-level must be debug, info, warn or error')
    const settings = optionsOf(values)
    const opening = await openingOf(call, settings)
    const logger = new Logger(level, (line) => {
      terminal.clearProgress()
      terminal.streams.stderr.write(`${line}\n`)
    })
    const stopLogging = logProcess(logger)
    try {
      const store = await open(call, opening, settings)
      await serveStore(call, store, opening, settings, logger).finally(() => store.close())
      logger.flush()
      logger.log('info', 'stopped')
      return undefined
    } catch (error) {
      if (signal.aborted) throw error
      const message = withoutPasswords(withKeyAdvice(inBucketFlags(messageOf(error)), error))
      logger.log('error', 'failed', { message })
      return FAILED
    } finally {
      logger.flush()
      stopLogging()
    }
  },
})

type ServeCall = Call<typeof OPTIONS>

const FOR_WRITERS = [
  'create',
  'schemas',
  'max-payload-bytes',
  'compress-after',
  ...Object.keys(UPLOADS).filter((name) => name !== 'bucket'),
  ...Object.keys(NODE),
]

async function openingOf(
  { words, values }: ServeCall,
  { tls }: ServeSettings,
): Promise<StoreOptions> {
  const directory = words[0] as string
  const { create = false, 'read-only': readOnly = false } = values
  const needless = readOnly && FOR_WRITERS.find((name) => name in values)
  if (needless) throw new UsageError(`--${needless} is for writing: leave it out with --read-only`)
  const keys = integrityOf(values, true)
  if (values.since !== undefined && keys === undefined) {
    throw new UsageError(
      '--since is for a protected store: give its keys too, with --keys or TETRALOG_KEYS',
    )
  }
  const integrity = keys && { ...keys, since: await readSince(values) }
  const maxPayloadBytes = wholeNumber(
    values['max-payload-bytes'],
    'max-payload-bytes',
    MAX_PAYLOAD_BYTES,
  )
  const compressAfterBytes = readOnly
    ? undefined
    : (byteCount(values['compress-after'], '--compress-after') ??
      byteCount(variable('TETRALOG_COMPRESS_AFTER'), 'TETRALOG_COMPRESS_AFTER'))
  if (values.vault !== undefined && !isStore(values.vault))
    throw new Error(`there is no vault in ${values.vault}`)
  const node = readOnly ? {} : await nodeOptionsOf(values, tls)
  const bucket = readOnly ? bucketOf(values) : uploadsOf(values)
  const mayRestore = !readOnly && bucket !== undefined
  const mayClone = mayRestore || (create && node.link !== undefined)
  if (!mayClone && isUnfinishedClone(directory)) throw new Error(unfinishedClone(directory))
  if (!create && !mayRestore && !isStore(directory)) {
    const orClone = node.journal === undefined ? '' : ', or joins the other nodes'
    const advice = readOnly ? '' : `: --create makes one${orClone}`
    throw new Error(`there is no store in ${directory}${advice}`)
  }
  return {
    shared: !readOnly,
    readOnly,
    create,
    maxPayloadBytes,
    compressAfterBytes,
    bucket,
    integrity,
    ...node,
  }
}

/** A store may need hours to be cloned or restored, so the server answers probes meanwhile. */
async function open(
  { words, signal, terminal }: ServeCall,
  opening: StoreOptions,
  settings: ServeSettings,
): Promise<Store> {
  const directory = words[0] as string
  const isNode = opening.journal !== undefined
  const mayTakeLong = isNode || opening.bucket !== undefined
  const starting =
    mayTakeLong && settings.port !== 0 ? await import('../../server/starting.js') : undefined
  const freePort = await starting?.listenWhileStarting(settings).catch(throwInFlags)
  return Store.open(directory, { ...opening, signal, onProgress: terminal.progress })
    .catch((error) => explain(directory, error, isNode))
    .finally(freePort)
}

/** Serves until a signal comes. */
async function serveStore(
  call: ServeCall,
  store: Store,
  { link }: StoreOptions,
  settings: ServeSettings,
  logger: Logger,
): Promise<void> {
  const { words, values, signal } = call
  const stopLogging = await logStore(store, logger)
  let vault: Store | undefined
  try {
    if (values.vault !== undefined) vault = await Store.open(values.vault, { readOnly: true })
    const { serving, failure } = await serveInThread(
      contextOf(store, 'serve'),
      { ...settings, nodeToken: link?.token },
      vault && contextOf(vault, 'serve'),
      logger,
    ).catch(throwInFlags)
    try {
      const { cluster, bucket, head } = await store.stats()
      const { id, readOnly } = store
      logger.log('info', 'started', {
        url: serving.url,
        path: words[0],
        store: id,
        node: cluster?.node,
        bucket: bucket?.url,
        head,
        readOnly,
        pid,
      })
      await announce(call, serving, cluster)
      const lack = link && (await peerProblem(link, values.tokens))
      if (lack !== undefined) logger.log('warn', 'warning', { message: lack })
      if (!signal.aborted) await Promise.race([once(signal, 'abort'), failure])
      logger.log('info', 'stopping', { message: messageOf(signal.reason) })
    } finally {
      await serving.close()
    }
  } finally {
    await stopLogging()
    await vault?.close()
  }
}

async function announce(
  { words, values, terminal }: ServeCall,
  { url, token: own }: Serving,
  cluster: ClusterStats | undefined,
): Promise<void> {
  const token = values['hide-token'] ? undefined : own
  await terminal.tell(`Serving ${words[0]} at ${url}`, { url, token, cluster })
  if (terminal.isTable && cluster !== undefined) {
    await terminal.say(
      `It is the node ${cluster.node}, at entry ${cluster.item} of the journal ${cluster.journal}`,
    )
    const address = cluster.nodes.find(({ id }) => id === cluster.node)?.url ?? values['node-url']
    await terminal.say(
      address === undefined
        ? 'Without --node-url, it and the other nodes compete to write to the journal'
        : `The other nodes reach it at ${address}`,
    )
  }
  if (terminal.isTable && token) await terminal.say(`Token for admin, until it stops: ${token}`)
  await terminal.flush()
}

function throwInFlags(error: unknown): never {
  throw new Error(problemOf(error), { cause: error })
}

function explain(directory: string, error: unknown, hasJournal: boolean): never {
  if (isWithoutJournal(error) && !hasJournal) {
    throw new Error(
      `${directory} is a node of a cluster: give its --journal and --journal-name, add --read-only, or make it an ordinary store with 'tetralog journal leave'`,
    )
  }
  if (!(error instanceof TetralogError) || error.code !== 'ERR_LOCKED') throw ofCommand(error)
  const holder = error.pid === undefined ? 'another process' : `process ${error.pid}`
  throw new Error(
    `${error.path} is open for writing in ${holder}, which does not share it or does not answer: add --read-only, open it there with 'shared: true', or serve it from there with store.serve()`,
  )
}

/** Checks the options before a store is made. */
function optionsOf(values: Values<typeof OPTIONS>): ServeSettings {
  const { host, port, tokens, schemas, name, insecure, 'allow-origin': origins } = values
  const { 'tls-cert': cert, 'tls-key': key, 'tls-ca': ca } = values
  const {
    'jwt-secret': secret,
    jwks,
    'jwt-issuer': issuer,
    'jwt-audience': audience,
    'jwt-claim': claim,
  } = values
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
    (secret ?? jwks ?? issuer ?? audience ?? claim) === undefined
      ? undefined
      : { secret, jwks, issuer, audience, claim }
  const options = {
    host,
    port: port === undefined ? port : Number(port),
    tls,
    tokens,
    jwt,
    origins,
    schemas,
    name,
    insecure,
  }
  try {
    return serveOptions(options)
  } catch (error) {
    throw new UsageError(problemOf(error))
  }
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
