import { type ErrorData, fromData } from '../../core/errors/error-data.js'
import type { Transport } from './channel.js'
import type { Endpoint } from './endpoints.js'
import type { EstablishedChannel, SeenState } from './handshake.js'

/** The reason for a connection attempt that has timed out. */
export const SILENT = 'it does not answer'

/** Opens a byte stream to a server. An abort of the signal ends the attempt. */
export type OpenTransport = (
  endpoint: Endpoint,
  token: string | undefined,
  signal: AbortSignal,
) => Promise<Transport>

/** Finds the other side of an RPC client: a server, the writer of a shared directory, or another thread. */
export interface Dialer {
  /** Connects, retrying until it succeeds or the signal is aborted. Rejects if the failure is permanent. */
  dial(signal: AbortSignal, seen: SeenState): Promise<EstablishedChannel>
  /** Resolves when it finds a healthy node, which the next `dial()` then tries first. */
  findHealthy?(signal: AbortSignal, seen: SeenState): Promise<void>
  /** How long calls wait while no bytes arrive. */
  readonly timeoutMs: number
  /** Returns the error for calls that time out. */
  silence(): ErrorData
  /** Whether a silent connection may be dead. For local connections, the operating system reports that. */
  readonly isNetwork: boolean
  /** Whether there are other servers to fail over to. */
  readonly hasAlternatives?: boolean
  /** Whether another process can take over as the writer. */
  readonly canTakeOver: boolean
  /** Whether this process's own thread is the writer. */
  readonly hasLock?: boolean
  close(): Promise<void>
}

/** Returns a dialer that never reconnects. */
export function singleConnection(own: Pick<Dialer, 'timeoutMs' | 'isNetwork' | 'silence'>): Dialer {
  const dial = () => Promise.reject(fromData(own.silence()))
  return { ...own, dial, canTakeOver: false, async close() {} }
}
