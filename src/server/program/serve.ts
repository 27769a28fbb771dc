// store.serve(): runs a server in its own thread, so that a busy program and busy clients do not block each other.

import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { defaultVault } from '../../cluster/interface/default-vault.js'
import { isTemporaryCopy } from '../../cluster/interface/node-settings.js'
import { type ProxiedSettings, proxyJournal } from '../../cluster/journal-proxy.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { type ErrorData, fromData } from '../../core/errors/error-data.js'
import { closed, invalidArgument } from '../../core/errors/errors.js'
import { warn } from '../../core/health/warnings.js'
import { now } from '../../core/loop/platform.js'
import type { ConversionRecord } from '../../core/read/conversion-record.js'
import type { Integrity } from '../../integrity/options.js'
import { protection } from '../../integrity/options.js'
import { WRITER_CALLS } from '../../open/parts.js'
import { dataKeys, knownDeclarations } from '../../personal/hook.js'
import type { Declarations } from '../../personal/read/declarations.js'
import { KeyCache } from '../../personal/vault/key-cache.js'
import { Channel, LOCAL_MAX_BYTES, overPort } from '../../remote/rpc/channel.js'
import { RpcConnection } from '../../remote/rpc/connection.js'
import type { SharedOptions } from '../../remote/shared/options.js'
import { sharedOptions } from '../../remote/shared/options.js'
import { programSchemas } from '../../schemas/payloads/payload-schemas.js'
import { startThread } from '../../threads/starting.js'
import type { Serving } from '../../types/serving.js'
import type { Logger, LogLevel } from './logger.js'
import { hasOwnTokens, type ListenSettings } from './options.js'
import { schemaPortOf } from './schema-port.js'
import { vaultPortOf } from './vault-port.js'

/**
 * The data that a server's thread starts with. It either opens a shared directory again, or attaches to this engine.
 */
export type ServerThreadData = {
  readonly settings: ListenSettings
  readonly logLevel: LogLevel | undefined
  /** The directory that keeps the generated token, unless that stays in memory. */
  readonly tokenDirectory: string | undefined
  /** The facts that the program itself declares as personal. */
  readonly personal: Declarations | undefined
  /** The program's own renames and upcast. */
  readonly conversions: ConversionRecord
} & (
  | {
      readonly shared: Omit<SharedOptions, 'node'>
      readonly node: ProxiedSettings | undefined
      readonly hasDefaultVault: boolean
    }
  | AttachedEngine
)

export interface AttachedEngine {
  readonly path: string | undefined
  readonly integrity: Integrity | undefined
  readonly key: string
  readonly port: MessagePort
  readonly maxPayloadBytes: number
}

export interface ServerMessage {
  readonly listening?: Omit<Serving, 'close'>
  readonly error?: ErrorData
  readonly logLine?: string
}

/** A running server. `failure` rejects if it stops unexpectedly and cannot be restarted. */
export interface Supervised {
  readonly serving: Serving
  readonly failure: Promise<never>
}

/** A thread that stops more often than this within `RESTART_WINDOW_MS` is not restarted. */
const MAX_RESTARTS = 3
const RESTART_WINDOW_MS = 60_000
const GAVE_UP = 'server stopped'

/**
 * Starts a server. If its thread stops unexpectedly, a new one takes over with the same port and token. For a store
 * that was opened without `encryption`, `ownVault` is the vault to ask about erased subjects.
 */
export async function serve(
  context: StoreContext,
  given: ListenSettings,
  ownVault?: StoreContext,
  logger?: Logger,
): Promise<Supervised> {
  const { access, session, shutdown } = context
  const keys = dataKeys(session)
  const vault = keys instanceof KeyCache ? keys.gate.store : ownVault
  if (access.mode === 'connected')
    throw invalidArgument(
      'serve()',
      'needs the files of the store: call it on a store that was opened locally',
    )
  if (session.closed || shutdown.isClosing) throw closed()
  let thread = startServer(context, given, vault, logger)
  let isClosing = false
  const close = async (): Promise<void> => {
    isClosing = true
    thread.end()
    await thread.ended
    unregister()
  }
  const unregister = shutdown.add('servers', close)
  const listening = await thread.listening.catch((error: unknown) => {
    unregister()
    throw error
  })
  session.health.conditions.end(GAVE_UP)
  const { url, token } = listening
  const settings = { ...given, port: Number(/\d+$/.exec(url)), ownToken: token }

  const supervise = async (): Promise<void> => {
    let restarts: number[] = []
    for (;;) {
      const error = (await thread.ended) ?? new Error('its thread was ended')
      if (isClosing) return
      restarts = [...restarts.filter((at) => now() - at < RESTART_WINDOW_MS), now()]
      const givesUp = restarts.length > MAX_RESTARTS
      warn(
        'TETRALOG_BUG',
        `The server stopped${givesUp ? '' : ', and starts again'}: ${error.stack}`,
      )
      if (givesUp) {
        const message = `The server at ${url} has stopped, because its thread kept failing. Restart the program, or call serve() again, and report the bug.`
        session.health.conditions.raise(GAVE_UP, { code: 'SERVER_FAILING', message })
        throw error
      }
      thread = startServer(context, settings, vault, logger)
    }
  }
  const failure = new Promise<never>((_, reject) => void supervise().catch(reject))
  failure.catch(unregister)
  return { serving: { ...listening, close }, failure }
}

interface ServerThread {
  readonly listening: Promise<Omit<Serving, 'close'>>
  /** Resolves with the error, if there was one. */
  readonly ended: Promise<Error | undefined>
  end(): void
}

/**
 * A server with tokens of its own gets no lasting one, which its token file could not revoke. A protected store gets none
 * because it does not trust those who can write its directory.
 */
function tokenDirectoryOf(context: StoreContext, settings: ListenSettings): string | undefined {
  const { info } = context
  const integrity = protection(context)
  if (hasOwnTokens(settings) || info.readOnly || integrity || isTemporaryCopy(context))
    return undefined
  return sharedOptions(context)?.directory ?? (context as WriterContext).directory
}

function startServer(
  context: StoreContext,
  given: ListenSettings,
  vault: StoreContext | undefined,
  logger: Logger | undefined,
): ServerThread {
  const vaultPort = vault && vaultPortOf(vault)
  const schemas = programSchemas(context.queue)
  const schemaPort = given.schemas === undefined ? schemas && schemaPortOf(schemas) : undefined
  const settings = { ...given, vaultPort, schemaPort }
  const { session, path } = context
  const shared = sharedOptions(context)
  const integrity = protection(context)
  const { port1, port2: port } = new MessageChannel()
  const { node: own, ...options } = shared ?? {}
  const node = own && proxyJournal(own)
  const logLevel = logger?.level
  const tokenDirectory = tokenDirectoryOf(context, given)
  const personal =
    knownDeclarations(context.queue).own.size > 0 ? knownDeclarations(context.queue).own : undefined
  const conversions = session.conversions.given
  const served: ServerThreadData =
    shared === undefined
      ? {
          settings,
          logLevel,
          tokenDirectory,
          personal,
          conversions,
          key: session.addon.key(),
          path,
          integrity,
          port,
          maxPayloadBytes: context.queue.maxPayloadBytes,
        }
      : {
          settings,
          logLevel,
          tokenDirectory,
          personal,
          conversions,
          shared: options as typeof shared,
          node,
          hasDefaultVault: defaultVault(context) !== undefined,
        }
  const worker = startThread(
    'server',
    served,
    [shared === undefined ? port : node?.port, vaultPort, schemaPort].filter(
      (one) => one !== undefined,
    ),
  )
  const terms = {
    context,
    calls: WRITER_CALLS,
    right: 'admin',
    maxBytes: LOCAL_MAX_BYTES,
    admit: () => ({ key: session.addon.key() }),
  } as const
  const connection =
    shared === undefined
      ? new RpcConnection(new Channel(overPort(port1), LOCAL_MAX_BYTES), terms)
      : undefined
  let reason: Error | undefined
  worker.on('error', (error: Error) => {
    reason = error
  })
  const ended = new Promise((resolve) => worker.on('exit', resolve))
    .then(() => connection?.close())
    .then(() => reason)
  const listening = new Promise<Omit<Serving, 'close'>>((resolve, reject) => {
    worker.on('message', ({ listening, error, logLine }: ServerMessage) => {
      if (logLine !== undefined) logger?.write(logLine)
      if (listening !== undefined) resolve(listening)
      if (error !== undefined) reason = fromData(error)
    })
    void ended.then((error) => reject(error ?? closed()))
  })
  listening.catch(() => {})
  return { listening, ended, end: () => worker.postMessage('end') }
}
