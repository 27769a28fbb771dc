// The socket on which the writer of a directory takes the calls of other processes.

import cluster from 'node:cluster'
import { randomUUID } from 'node:crypto'
import { chmod, chown, readdir, rm } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { fromSystem } from '../../base/errors.js'
import { pid, platform } from '../../base/platform.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../../rpc/channel.js'
import { Connections, HANDSHAKE_BYTES } from '../../rpc/connection.js'
import type { HandshakeRequest } from '../../rpc/handshake.js'
import type { EmbeddedContext } from '../context.js'
import { WRITER_CALLS } from '../handlers.js'
import {
  addressOf,
  type DiscoveryFile,
  identityOf,
  readDiscoveryFile,
  removeDiscoveryFile,
  writeDiscoveryFile,
  writersOf,
} from './discovery-file.js'

/** Bytes of the longest address on Linux. Versions of Node.js fill shorter ones without a file in different ways. */
const ADDRESS_BYTES = 108
/** Connections at a time. Every user of the machine reaches the socket of a plain store, and must not use up its files. */
const MAX_COMMANDS = 64
const MAX_OPENINGS = 4096
const SOCKET = /^\.link-[\da-f-]+$/

export interface RpcListener {
  /** Lets the calls under way finish. The lock must be held until this resolves. */
  close(): Promise<void>
}

export interface Invitation {
  readonly directory: string
  /** Returns the store, unless the program has let go of it. */
  open(): EmbeddedContext | undefined
  readonly isShared: boolean
  /** Set by a writer that another process can take over from. */
  resign?(): void
}

/**
 * Names a new socket. That of a shared directory lies in it, so that all containers with the volume reach it. A plain store
 * gets no file that programs which copy it would stumble over.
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

/** The `LINK` of a copy names the socket of its original. */
function isAnswering(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(address, () => socket.end(() => resolve(true))).on('error', () =>
      resolve(false),
    )
  })
}

/** Listens, and says so in `LINK`. The listener keeps no process alive. */
export async function listenLocally({
  directory,
  open,
  isShared,
  resign,
}: Invitation): Promise<RpcListener> {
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
      open: store,
      calls: WRITER_CALLS,
      right: 'admin',
      maxBytes: LOCAL_MAX_BYTES,
      admit,
      keys: store.integrity?.keys,
      ...(resign && { resign }),
    } as const
    connections.add(new Channel(overSocket(socket), HANDSHAKE_BYTES), terms)
  }
  const server = createServer(accept).unref()
  server.maxConnections = resign === undefined ? MAX_COMMANDS : MAX_OPENINGS
  let reached: Awaited<ReturnType<typeof addressOf>> | undefined
  const close = async (): Promise<void> => {
    server.close()
    await reached?.close()
    // That of a shared directory stays, so that the next writer has room for its own on a full disk. So does that of another
    // store that has taken the path.
    const found =
      resign === undefined ? await readDiscoveryFile(directory).catch(() => undefined) : undefined
    if (found?.secret === own.secret) await removeDiscoveryFile(directory).catch(() => {})
    await connections.close()
  }
  try {
    identity = await identityOf(directory)
    await removeOldSockets(directory)
    reached = await addressOf(directory, own)
    const { address } = reached
    await new Promise<void>((resolve, reject) => {
      // Without `exclusive`, the primary of a cluster would listen instead of its worker. Asking for that also loads
      // `node:cluster` with the package, where listen() would hold the event loop of a program at work for 6 ms.
      server.on('error', reject).listen({ path: address, exclusive: cluster.isWorker }, resolve)
    })
    if (address.startsWith('/')) await giveToWriters(directory, address)
    await writeDiscoveryFile(directory, own)
    return { close }
  } catch (error) {
    await close()
    throw fromSystem(directory, error)
  }
}

async function giveToWriters(directory: string, path: string): Promise<void> {
  const { uid, gid, mode } = await writersOf(directory)
  await chown(path, uid, gid).catch(() => chown(path, -1, gid).catch(() => {}))
  await chmod(path, mode).catch(() => {})
}
