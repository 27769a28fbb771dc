// The local socket on which the writer of a directory accepts calls from other processes.

import cluster from 'node:cluster'
import { chmod, chown, readdir, rm } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import type { WriterContext } from '../../core/context.js'
import { fromSystem } from '../../core/errors/errors.js'
import { pid, platform, randomUUID } from '../../core/loop/platform.js'
import type { CallHandler } from '../../core/part.js'
import { protection } from '../../integrity/options.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../rpc/channel.js'
import { Connections, HANDSHAKE_BYTES } from '../rpc/connection.js'
import type { HandshakeRequest } from '../rpc/handshake.js'
import {
  addressOf,
  type DiscoveryFile,
  identityOf,
  readDiscoveryFile,
  removeDiscoveryFile,
  writeDiscoveryFile,
  writersOf,
} from './discovery-file.js'

/**
 * The maximum length of a socket address on Linux. Abstract addresses are padded to it, because runtimes and their
 * versions pad shorter ones differently.
 */
const ADDRESS_BYTES = 108
/**
 * Every user of the machine can reach the socket of an unshared store, and must not be able to exhaust its file
 * descriptors.
 */
const MAX_COMMAND_CONNECTIONS = 64
const MAX_SHARED_CONNECTIONS = 4096
const SOCKET = /^\.link-[\da-f-]+$/

export interface RpcListener {
  /** Waits for running calls to finish. The lock must be held until this resolves. */
  close(): Promise<void>
}

export interface ListenOptions {
  readonly directory: string
  /** Returns the store's context, or undefined if it was garbage collected. */
  open(): WriterContext | undefined
  /** The writer's calls, by name. */
  readonly calls: ReadonlyMap<string, CallHandler>
  readonly isShared: boolean
  /** Releases the lock. It is set only if another process can take over from this writer. */
  resign?(): void
}

/**
 * Chooses the address of a new socket. On Linux, a shared directory contains its socket, so that every container with
 * the volume can reach it. An unshared store gets an abstract address, because a socket file would trip up programs
 * that copy the directory.
 */
function newSocket(isInside: boolean): Pick<DiscoveryFile, 'socket' | 'isOutside'> {
  const name = randomUUID()
  if (platform === 'win32') return { socket: `\\\\.\\pipe\\tetralog-${name}`, isOutside: true }
  if (platform !== 'linux') return { socket: `/tmp/tetralog-${name}`, isOutside: true }
  if (isInside) return { socket: `.link-${name}`, isOutside: false }
  return { socket: `\0tetralog-${name}`.padEnd(ADDRESS_BYTES, '-'), isOutside: true }
}

/** Removes the sockets of writers that were killed. */
async function removeOldSockets(directory: string): Promise<void> {
  const { socket = '' } = (await readDiscoveryFile(directory).catch(() => undefined)) ?? {}
  const inside = (await readdir(directory))
    .filter((name) => SOCKET.test(name))
    .map((name) => join(directory, name))
  const outside =
    platform !== 'linux' &&
    /^\/tmp\/tetralog-[\da-f-]{36}$/.test(socket) &&
    !(await isAnswering(socket))
      ? [socket]
      : []
  await Promise.allSettled([...inside, ...outside].map((path) => rm(path)))
}

/** Whether a socket is in use. A copied directory's `LINK` names the original's socket, which must not be removed. */
function isAnswering(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(address, () => socket.end(() => resolve(true))).on('error', () =>
      resolve(false),
    )
  })
}

/** Starts listening, and publishes the address in `LINK`. The listener does not keep the process alive. */
export async function listenLocally({
  directory,
  open,
  calls,
  isShared,
  resign,
}: ListenOptions): Promise<RpcListener> {
  const own = {
    ...newSocket(resign !== undefined),
    pid,
    isShared,
    secret: randomUUID(),
    proof: randomUUID(),
  }
  const connections = new Connections()
  let identity = ''
  const accept = (socket: Socket): void => {
    const store = open()
    if (store === undefined) return void socket.destroy()
    const admit = (handshakeRequest: HandshakeRequest) => {
      if (handshakeRequest.secret !== own.secret || handshakeRequest.directory !== identity)
        throw new Error('not of this directory')
      return { proof: own.proof, key: store.session.addon.key() }
    }
    const terms = {
      context: store,
      calls,
      right: 'admin',
      maxBytes: LOCAL_MAX_BYTES,
      admit,
      keys: protection(store)?.keys,
      ...(resign && { resign }),
    } as const
    connections.add(new Channel(overSocket(socket), HANDSHAKE_BYTES), terms)
  }
  const server = createServer(accept).unref()
  server.maxConnections = resign === undefined ? MAX_COMMAND_CONNECTIONS : MAX_SHARED_CONNECTIONS
  let endpoint: Awaited<ReturnType<typeof addressOf>> | undefined
  const close = async (): Promise<void> => {
    server.close()
    await endpoint?.close()
    // A shared directory keeps its `LINK`, which reserves space for the next writer's on a full disk. A `LINK` with
    // another secret is kept too, because it belongs to a store that has taken over the path.
    const found =
      resign === undefined ? await readDiscoveryFile(directory).catch(() => undefined) : undefined
    if (found?.secret === own.secret) await removeDiscoveryFile(directory).catch(() => {})
    await connections.close()
  }
  try {
    identity = await identityOf(directory)
    await removeOldSockets(directory)
    endpoint = await addressOf(directory, own)
    const { address } = endpoint
    await new Promise<void>((resolve, reject) => {
      // Without `exclusive`, the primary process of `node:cluster` would listen instead of the worker. Importing
      // `node:cluster` also keeps `listen()` from loading it here, which would block the event loop for 6 ms.
      server.on('error', reject).listen({ path: address, exclusive: cluster.isWorker }, resolve)
    })
    if (address.startsWith('/')) await restrictToWriters(directory, address)
    await writeDiscoveryFile(directory, own)
    return { close }
  } catch (error) {
    await close()
    throw fromSystem(directory, error)
  }
}

async function restrictToWriters(directory: string, path: string): Promise<void> {
  const { uid, gid, mode } = await writersOf(directory)
  await chown(path, uid, gid).catch(() => chown(path, -1, gid).catch(() => {}))
  await chmod(path, mode).catch(() => {})
}
