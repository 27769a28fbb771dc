// The handshake: the first call of each connection, and its response.

import type { BucketLevel } from '../../bucket/store/durability.js'
import { PROTOCOL } from '../../core/addon/layouts.js'
import { type ErrorData, fromData, otherRelease } from '../../core/errors/error-data.js'
import type { Permission } from '../../core/permissions.js'
import type { KeyRing } from '../../files/secrets.js'
import { acceptChallenge, type Challenge, newChallenge } from './authentication.js'
import type { Channel } from './channel.js'
import { encode, KIND } from './messages.js'

export interface HandshakeRequest {
  /** The sender's `PROTOCOL`. Every release has this member, and sends it in the same kind of message. */
  readonly version: number
  /** For local connections, the secret from `LINK`. */
  readonly secret?: string
  /** For local connections, an identity that distinguishes the directory from its copies. */
  readonly directory?: string
  /**
   * Sent by a process with keys. The writer replies with only its own challenge, and the handshake is repeated with
   * MACs.
   */
  readonly challenge?: Challenge
  /** For network connections, a random id that is the same for all connections of a client. */
  readonly client?: string
  readonly seen?: SeenState | undefined
}

/** The newest state that a client saw on its previous connection. */
export interface SeenState
  extends Pick<LogStatus, 'newest' | 'hash' | 'deletionEpoch' | 'epochHash' | 'expiries'> {
  readonly node?: string | undefined
  /** Whether the client has read or written state values. */
  readonly hasValues: boolean
}

export function seenOf(status: LogStatus, { node }: Peer, hasValues: boolean): SeenState {
  const { newest, hash, deletionEpoch, epochHash, expiries } = status
  return { newest, hash, deletionEpoch, epochHash, expiries, node, hasValues }
}

/**
 * The state of a server's log that a client needs without making a call. It is sent ahead of any response that reflects
 * it.
 */
export interface LogStatus {
  readonly newest: number
  /** The first bytes of the newest event's chain hash, if they are known. */
  readonly hash?: string | undefined
  readonly deletionEpoch: number
  /** Identifies the deletions up to that epoch, if there are any. Limited clients do not get it. */
  readonly epochHash?: number | undefined
  /** Whether the store has the durability 'bucket'. */
  readonly bucket?: BucketLevel
  readonly expiries: number
  readonly hasExpired: boolean
  readonly hasLost: boolean
  /** The store's id and state as JSON, sent only if that has changed. */
  readonly info?: string | undefined
  /** The store's declaration of personal data. Over the network, it is sent only if it has changed. */
  readonly declaration?: string | undefined
  /** Set while a node is not following its journal. */
  readonly problem?: string | undefined
}

export interface HandshakeResponse {
  readonly version: number
  /** The client's permission. */
  readonly right: Permission
  /** Whether the client's token is limited to some events. */
  readonly isLimited?: boolean | undefined
  /** Set if the store has no directory. */
  readonly isInMemory?: true | undefined
  /** A digest of the token's limits. */
  readonly limits?: string | undefined
  readonly status: LogStatus & { readonly info: string }
  /** For local connections, the proof from `LINK`. */
  readonly proof?: string | undefined
  /** The key with which threads of the writer's own process attach to its engine. */
  readonly key?: string | undefined
  /** The node's id, if the store is a node. */
  readonly node?: string | undefined
  /** Set if it is a node whose reads first catch up with the journal. */
  readonly hasCurrentReads?: true | undefined
  /** Whether the writer releases its lock on request. */
  readonly canResign: boolean
  /** Whether the log lacks an event or a deletion that the client has seen, as after a restore. */
  readonly hasDiverged: boolean
  /** The keys that are currently contended. Network clients get none, and learn of contention through their loads. */
  readonly marks: readonly string[]
}

/** The other side of a channel. Messages of the kind `mark` keep its `marks` up to date. */
export interface Peer extends Omit<HandshakeResponse, 'marks'> {
  readonly marks: Set<string>
}

export function takeMark({ marks }: Peer, value: unknown): void {
  const [mark, isSet] = value as [string, boolean]
  if (isSet) marks.add(mark)
  else marks.delete(mark)
}

/** A channel that has completed its handshake. */
export interface EstablishedChannel {
  readonly channel: Channel
  readonly peer: Peer
}

/** Performs the handshake with the writer of a directory. With keys, both sides prove that they have one. */
export async function localHandshake(
  channel: Channel,
  handshakeRequest: Pick<HandshakeRequest, 'secret' | 'directory'>,
  keys: KeyRing | undefined,
  signal: AbortSignal,
): Promise<EstablishedChannel | undefined> {
  if (keys !== undefined) {
    const challenge = newChallenge(keys)
    const answered = await handshake(channel, { ...handshakeRequest, challenge }, signal)
    if (answered === undefined) return undefined
    try {
      const answer = answered.peer as Pick<HandshakeRequest, 'challenge'>
      channel.authenticate(acceptChallenge(keys, challenge, answer.challenge))
    } catch (error) {
      channel.destroy()
      throw error
    }
  }
  return handshake(channel, handshakeRequest, signal)
}

/**
 * Performs the handshake. Returns undefined if the channel closes without a response, and rejects if the server
 * refuses, or has another protocol.
 */
export function handshake(
  channel: Channel,
  handshakeRequest: Omit<HandshakeRequest, 'version'>,
  signal: AbortSignal,
): Promise<EstablishedChannel | undefined> {
  const stop = (): void => channel.destroy()
  return new Promise<EstablishedChannel | undefined>((resolve, reject) => {
    let peer: Peer | undefined
    channel.receiver = {
      receive({ kind, value }) {
        if (kind === KIND.result) {
          const response = value as HandshakeResponse
          // The first answer to a challenge has nothing else.
          if ('challenge' in response) return resolve({ channel, peer: response as never })
          if (response.version === PROTOCOL) {
            peer = { ...response, marks: new Set(response.marks) }
            return resolve({ channel, peer })
          }
          reject(fromData(otherRelease(PROTOCOL, response.version)))
        }
        // A mark can arrive before the client has installed its own receiver.
        if (kind === KIND.mark && peer !== undefined) return takeMark(peer, value)
        if (kind === KIND.error) reject(fromData(value as ErrorData))
        if (kind !== KIND.status) channel.destroy()
      },
      ended: () => resolve(undefined),
    }
    signal.addEventListener('abort', stop)
    if (signal.aborted || !channel.isOpen) {
      stop()
      resolve(undefined)
    }
    channel.send(encode(KIND.call, 0, ['hello', { ...handshakeRequest, version: PROTOCOL }]))
  }).finally(() => signal.removeEventListener('abort', stop))
}
