import { once } from 'node:events'
import { homeOf } from '../../cluster/interface/journal-home.js'
import { messageOf } from '../../core/errors/describe.js'
import { TetralogError } from '../../core/errors/errors.js'
import { pid } from '../../core/loop/platform.js'
import { reportIfEphemeral } from '../../open/ephemeral.js'
import { storeOptions as checkStoreOptions } from '../../open/options.js'
import { isUnfinishedClone } from '../../open/staging.js'
import { READ_BINDING } from '../../personal/vault/calls.js'
import { readKeptToken, tokenFileOf } from '../../server/core/generated-token.js'
import { LOG_LEVELS, Logger } from '../../server/program/logger.js'
import { isLoopback, type ServeSettings, serveOptions } from '../../server/program/options.js'
import { serve as serveInThread } from '../../server/program/serve.js'
import { contextOf, Store } from '../../store.js'
import type { ClusterStats, Journal, Serving, StoreOptions } from '../../types/index.js'
import { bucketOf, UPLOADS, uploadsOf, withBucketFlags } from '../buckets.js'
import {
  byteCount,
  command,
  FAILED,
  type Invocation,
  type Options,
  type OptionValues,
  OUTPUT,
  UsageError,
  variable,
  wholeNumber,
} from '../command.js'
import { withFlag } from '../flag-names.js'
import {
  databaseLabel,
  isDatabaseUrl,
  isJournalUrl,
  unusedNameProblem,
  withJournalAdvice,
} from '../journals.js'
import { integrityOf, KEYS, readSince, SIGNER, SINCE, withKeyAdvice } from '../keys.js'
import { SCHEMAS, schemasFlagOf } from '../schemas.js'
import { logProcess, logStore } from '../serve-log.js'
import { forwardingProblem, NODE, nodeOptionsOf } from '../serve-node.js'
import { isJournalMissing, isStore, MAX_PAYLOAD_BYTES, unfinishedClone } from '../stores.js'
import { withoutPasswords } from '../text.js'

const OPTIONS = {
  host: {
    type: 'string',
    value: 'ADDRESS',
    help: "the address to listen on; default: '127.0.0.1' and '::1'",
  },
  port: {
    type: 'string',
    value: 'PORT',
    help: 'the port to listen on, or 0 for a free one; default: 2113',
  },
  tokens: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: "accept the tokens in this file, which has lines like 'append TOKEN shop'",
  },
  'tls-cert': {
    type: 'string',
    once: true,
    value: 'FILE',
    help: "the server's certificate chain, in PEM",
  },
  'tls-key': {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'the private key of --tls-cert, in PEM',
  },
  'tls-ca': {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'accept only clients with a certificate from this authority',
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
    help: "accept tokens signed with an identity provider's keys, from this file or URL",
  },
  'jwt-issuer': {
    type: 'string',
    multiple: true,
    value: 'NAME',
    help: "an accepted 'iss' of the provider's tokens",
  },
  'jwt-audience': {
    type: 'string',
    multiple: true,
    value: 'NAME',
    help: "an accepted 'aud' of the provider's tokens, or 'client_id' if they have no 'aud'",
  },
  'jwt-claim': {
    type: 'string',
    once: true,
    value: 'NAME',
    help: "the claim that holds a token's permission, such as 'app_metadata.tetralog'",
  },
  'jwt-default-right': {
    type: 'string',
    once: true,
    value: 'PERMISSION',
    help: "'read' or 'append', for tokens of --jwt-secret that lack the claim; default: refuse them",
    choices: ['read', 'append'],
  },
  'allow-origin': {
    type: 'string',
    multiple: true,
    value: 'URL',
    help: 'allow web pages of this origin to call with a token (CORS)',
  },
  name: {
    type: 'string',
    value: 'NAME',
    help: "the store's name in the console, such as 'staging'",
  },
  anonymous: {
    type: 'boolean',
    help: "let callers without a token read and append, as KurrentDB's clients without TLS need",
  },
  insecure: {
    type: 'boolean',
    help: 'allow an address other than loopback without TLS, or with --anonymous',
  },
  'hide-token': {
    type: 'boolean',
    help: 'print neither the sign-in link nor a token, which keeps them out of logs',
  },
  create: { type: 'boolean', help: 'create the store if it does not exist' },
  'read-only': {
    type: 'boolean',
    help: 'change no file, so that it can run beside any writer, or on a backup',
  },
  ...SCHEMAS,
  'log-level': {
    type: 'string',
    value: 'LEVEL',
    help: "'debug', 'info' (default), 'warn' or 'error'",
  },
  'max-payload-bytes': {
    type: 'string',
    value: 'N',
    help: 'the largest payload, up to 48 MiB; default: 16777216 (16 MiB)',
  },
  'compress-after': {
    type: 'string',
    value: 'BYTES',
    help: "compress segments this far behind the head, such as '0', '500MB' or '2GiB'; default: TETRALOG_COMPRESS_AFTER",
  },
  vault: {
    type: 'string',
    once: true,
    value: 'DIR',
    help: 'read this vault, without master keys, so that the console can mark erased events',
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
  usage: '[DIR]',
  needsFiles: true,
  options: OPTIONS,
  examples: [
    'tetralog serve data --create',
    'tetralog serve /mnt/backup/data --read-only',
    'tetralog serve data --host :: --tokens tokens --tls-cert fullchain.pem --tls-key privkey.pem',
    'tetralog serve postgres://db/events --create --journal-name shop',
    'tetralog serve data --create --journal postgres://db/events --journal-name shop --node-url http://localhost:2113',
  ],
  notes: `One port serves the console, the HTTP API, 'Store.connect()', gRPC, '/metrics' and '/health'. The
host '0.0.0.0' means every IPv4 address, and '::' every address. Logs are JSON lines on stderr.

Every caller needs a token. The server generates one for 'admin', and prints a link that signs the
console in until the server stops. The link works once, within an hour, or within two minutes if the
output is not a terminal. The token is kept in DIR, and 'tetralog token DIR' prints it. With --tokens,
signed tokens, --read-only or --keys, it is printed here instead, and lasts until the server stops.

The permissions are 'read', 'append' and 'admin'. Token files and certificates are reloaded when
they change. With --since, the server refuses to start on a store that was rolled back to before
that head.

With a bucket, an empty DIR is first restored from it. With --read-only, TETRALOG_COMPRESS_AFTER and
TETRALOG_LOCAL_BYTES are ignored.

With --journal, the store is a node of a cluster. Prefer TETRALOG_JOURNAL, which keeps passwords out
of the process list. The journal is one of these, and its client package must be installed:

- PostgreSQL: 'postgres://user:password@one:5432,two:5432/events', or 'postgresql://'.
- NATS: 'nats://user:password@one:4222,two:4222', or 'tls://'.
- A module such as './journal.mjs', whose default export is a journal with its name and options.

A store in PostgreSQL needs no directory: pass the URL as DIR, or set TETRALOG_JOURNAL and leave DIR
out. The generated token then lasts until the server stops, so replicas need --tokens or signed tokens.

A --tokens file must list the --node-token with the permission 'admin'. Without such a file, the
token has that permission anyway.`,
  manual: [
    'docs/operating/server.md',
    'docs/guides/authentication.md',
    'docs/operating/cluster.md',
  ],
  async run(given) {
    const call = withDefaultDatabase(given)
    const { values, terminal, signal } = call
    const level = LOG_LEVELS.find((one) => one === (values['log-level'] ?? 'info'))
    if (level === undefined) throw new UsageError('--log-level must be debug, info, warn or error')
    const settings = serveSettingsOf(values)
    const storeOptions = await storeOptionsOf(call, settings)
    const logger = new Logger(level, (line) => {
      terminal.clearProgress()
      terminal.streams.stderr.write(`${line}\n`)
    })
    const stopLogging = logProcess(logger)
    try {
      const store = await open(call, storeOptions, settings)
      await serveStore(call, store, storeOptions, settings, logger).finally(() => store.close())
      logger.flush()
      logger.log('info', 'stopped')
      return undefined
    } catch (error) {
      if (signal.aborted) throw error
      const message = withoutPasswords(withKeyAdvice(withBucketFlags(error), error))
      const { code, reason } =
        error instanceof TetralogError ? (error as { code: string; reason?: string }) : {}
      logger.log('error', 'failed', { message, code, reason })
      return FAILED
    } finally {
      logger.flush()
      stopLogging()
    }
  },
})

type ServeCall = Invocation<typeof OPTIONS>

/** Without DIR, the journal's database takes its place. */
function withDefaultDatabase(call: ServeCall): ServeCall {
  if (call.args.length > 0) return call
  const { journal = variable('TETRALOG_JOURNAL'), ...values } = call.values
  if (journal === undefined) throw new UsageError('DIR is missing')
  if (isDatabaseUrl(journal))
    return { ...call, args: [databaseLabel(journal)], database: journal, values }
  if (isJournalUrl(journal))
    throw new UsageError('DIR is missing: only a store in PostgreSQL needs no directory')
  return call
}

const WRITER_OPTIONS = [
  'create',
  ...Object.keys(SCHEMAS),
  'max-payload-bytes',
  'compress-after',
  ...Object.keys(UPLOADS).filter((name) => name !== 'bucket'),
  ...Object.keys(NODE),
]

const directoryIn = ({ args, database }: ServeCall): string | undefined =>
  database === undefined ? args[0] : undefined

async function storeOptionsOf(call: ServeCall, { tls }: ServeSettings): Promise<StoreOptions> {
  const { values } = call
  const directory = directoryIn(call)
  const { create = false, 'read-only': readOnly = false } = values
  const conflicting = readOnly && WRITER_OPTIONS.find((name) => name in values)
  if (conflicting)
    throw new UsageError(`--${conflicting} is for writing: leave it out with --read-only`)
  if (readOnly && directory === undefined)
    throw new UsageError(
      "--read-only needs a directory: give the callers tokens with the permission 'read' instead",
    )
  const keys = integrityOf(values, true)
  if (values.since !== undefined && keys === undefined) {
    throw new UsageError(
      '--since is for a protected store: pass its keys too, with --keys or TETRALOG_KEYS',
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
  const node = readOnly ? {} : await nodeOptionsOf(values, tls, call.database)
  const bucket = readOnly ? bucketOf(values) : uploadsOf(values)
  const mayRestore = !readOnly && Boolean(bucket)
  const mayClone = mayRestore || (create && (node.link ?? (node.journal && homeOf(node.journal))))
  if (directory !== undefined && !mayClone && isUnfinishedClone(directory))
    throw new Error(unfinishedClone(directory))
  if (directory !== undefined && !create && !mayRestore && !isStore(directory)) {
    const orClone = node.journal === undefined ? '' : ', or joins the other nodes'
    const advice = readOnly ? '' : `: --create makes one${orClone}`
    throw new Error(`there is no store in ${directory}${advice}`)
  }
  return {
    shared: !readOnly,
    // This thread appends nothing. The server's thread has the schemas.
    schemas: false,
    readOnly,
    create,
    maxPayloadBytes,
    compressAfterBytes,
    bucket,
    durability: values.durability as StoreOptions['durability'],
    integrity,
    ...node,
  }
}

/** A store may need hours to be cloned or restored, so the server answers probes meanwhile. */
async function open(
  call: ServeCall,
  storeOptions: StoreOptions,
  settings: ServeSettings,
): Promise<Store> {
  const directory = directoryIn(call)
  const isNode = storeOptions.journal !== undefined
  const mayTakeLong = isNode || Boolean(storeOptions.bucket)
  const starting =
    mayTakeLong && settings.port !== 0 ? await import('../../server/starting.js') : undefined
  const freePort = await starting?.listenWhileStarting(settings).catch(throwWithFlags)
  const options = { ...storeOptions, signal: call.signal, onProgress: call.terminal.progress }
  const opening =
    directory === undefined
      ? Store.open({ ...options, journal: options.journal as Journal })
      : Store.open(directory, options)
  const store = await opening.catch((error) => explain(directory, error, isNode)).finally(freePort)
  if (directory !== undefined && settings.host !== undefined && !isLoopback(settings.host))
    reportIfEphemeral(
      contextOf(store, 'serve').session.health.conditions,
      directory,
      checkStoreOptions(storeOptions),
      true,
    )
  return store
}

/** How long the sign-in link is valid if the output is not a terminal, and so may be a log that others read. */
const LOGGED_LINK_MS = 120_000

/** Serves until a signal arrives or the server fails. */
async function serveStore(
  call: ServeCall,
  store: Store,
  { link }: StoreOptions,
  settings: ServeSettings,
  logger: Logger,
): Promise<void> {
  const { args, values, signal, terminal } = call
  const signInCodeMs = terminal.streams.stdout.isTTY ? undefined : LOGGED_LINK_MS
  const stopLogging = await logStore(store, logger)
  let vault: Store | undefined
  try {
    if (values.vault !== undefined) vault = await Store.open(values.vault, { readOnly: true })
    const bound = vault && (await contextOf(store, 'serve').writer.call(READ_BINDING, ''))?.vault
    if (bound !== undefined && bound !== vault?.id)
      throw new Error(`${values.vault} is not this store's vault, which has the id ${bound}`)
    const { serving, failure } = await serveInThread(
      contextOf(store, 'serve'),
      { ...settings, nodeToken: link?.token, signInCodeMs, recordsSchemas: true },
      vault && contextOf(vault, 'serve'),
      logger,
    ).catch(throwWithFlags)
    try {
      const { cluster, bucket, head } = await store.stats()
      const { id, readOnly } = store
      logger.log('info', 'started', {
        url: serving.url,
        path: args[0],
        store: id,
        node: cluster?.node,
        bucket: bucket?.url,
        head,
        tornBytes: store.recovery.tornBytes || undefined,
        readOnly,
        pid,
      })
      await announce(call, serving, cluster)
      const linkProblem = link && (await forwardingProblem(link, values.tokens))
      for (const message of [unusedNameProblem(values), linkProblem])
        if (message !== undefined) logger.log('warn', 'warning', { message })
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
  call: ServeCall,
  { url, token: own, signInUrl: link, signInExpiresAt }: Serving,
  cluster: ClusterStats | undefined,
): Promise<void> {
  const { args, values, terminal } = call
  const directory = directoryIn(call)
  // Output often goes to a log, which must not get a token that outlives the server.
  const isKept =
    directory !== undefined && own === (await readKeptToken(directory).catch(() => undefined))
  const tokenFile = isKept ? tokenFileOf(directory) : undefined
  const token = values['hide-token'] || isKept ? undefined : own
  const signInUrl = values['hide-token'] ? undefined : link
  await terminal.result(`Serving ${args[0] ?? 'the store'} at ${url}`, {
    url,
    signInUrl,
    signInExpiresAt: signInUrl && signInExpiresAt.toISOString(),
    token,
    tokenFile,
    cluster,
  })
  if (terminal.isTable && cluster !== undefined) {
    await terminal.text(
      `It is the node ${cluster.node}, at entry ${cluster.item} of the journal ${cluster.journal}`,
    )
    const address = cluster.nodes.find(({ id }) => id === cluster.node)?.url ?? values['node-url']
    await terminal.text(
      address === undefined
        ? 'Without --node-url, it and the other nodes compete to write to the journal'
        : `The other nodes reach it at ${address}`,
    )
  }
  if (terminal.isTable) {
    if (signInUrl) await terminal.text(`Open the console: ${signInUrl}`)
    if (tokenFile) await terminal.text(`The token for admin is in ${tokenFile}`)
    if (token) await terminal.text(`Token for admin, until it stops: ${token}`)
  }
  await terminal.flush()
}

function throwWithFlags(error: unknown): never {
  throw new Error(withServeFlags(error), { cause: error })
}

function explain(directory: string | undefined, error: unknown, hasJournal: boolean): never {
  if (isJournalMissing(error) && !hasJournal) {
    throw new Error(
      `${directory} is a node of a cluster: pass its --journal and --journal-name, add --read-only, or make it an ordinary store with 'tetralog journal leave'`,
    )
  }
  if (!(error instanceof TetralogError) || error.code !== 'ERR_LOCKED')
    throw withJournalAdvice(error)
  const holder = error.pid === undefined ? 'another process' : `process ${error.pid}`
  throw new Error(
    `${error.path} is open for writing in ${holder}, which does not share it or does not answer: add --read-only, open it there with 'shared: true', or serve it from there with store.serve()`,
  )
}

/** Validates the server's options first, so that a mistake does not leave a new, empty store behind. */
function serveSettingsOf(values: OptionValues<typeof OPTIONS>): ServeSettings {
  const { host, port, tokens, name, anonymous, insecure, 'allow-origin': origins } = values
  const { 'tls-cert': cert, 'tls-key': key, 'tls-ca': ca } = values
  const {
    'jwt-secret': secret,
    jwks,
    'jwt-issuer': issuer,
    'jwt-audience': audience,
    'jwt-claim': claim,
    'jwt-default-right': defaultRight,
  } = values
  if (ca !== undefined && cert === undefined) {
    throw new UsageError('--tls-ca needs TLS: pass --tls-cert and --tls-key too')
  }
  if ((cert === undefined) !== (key === undefined)) {
    throw new UsageError('--tls-cert and --tls-key go together: pass both')
  }
  if (port !== undefined && !/^\d+$/.test(port)) {
    throw new UsageError(`--port must be a number, not '${port}'`)
  }
  const tls = cert === undefined || key === undefined ? undefined : { cert, key, ca }
  const jwt =
    (secret ?? jwks ?? issuer ?? audience ?? claim ?? defaultRight) === undefined
      ? undefined
      : { secret, jwks, issuer, audience, claim, defaultRight }
  const options = {
    host,
    port: port === undefined ? port : Number(port),
    tls,
    tokens,
    jwt,
    origins,
    schemas: schemasFlagOf(values),
    name,
    anonymous,
    insecure,
  }
  try {
    return serveOptions(options)
  } catch (error) {
    throw new UsageError(withServeFlags(error))
  }
}

const serveFlagOf = (argument: string): string =>
  argument
    .replace(/^options\.jwt\.jwks/, '--jwks')
    .replace(/^options\.jwt\.defaultRight/, '--jwt-default-right')
    .replace(/^options\.(jwt|tls)\./, '--$1-')
    .replace(/^options\.origins/, '--allow-origin')
    .replace(/^options\.tls$/, '--tls-cert and --tls-key')
    .replace(/^options\./, '--')

/** Returns the message of an error about `serve()`'s options, with the command's flags instead. */
const withServeFlags = (error: unknown): string => withFlag(error, serveFlagOf)
