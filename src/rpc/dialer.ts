import { type ErrorData, fromData } from '../base/error-data.js'
import type { Established, Seen } from './handshake.js'

/** Finds the other side of an RPC client: a server, the writer of a shared directory, or another thread. */
export interface Dialer {
  /** Makes a connection, and tries until it has one or the signal is aborted. Rejects if trying again is of no use. */
  dial(signal: AbortSignal, seen: Seen): Promise<Established>
  /** Resolves when a node that follows its journal answers, which the next `dial()` then tries first. */
  findHealthy?(signal: AbortSignal, seen: Seen): Promise<void>
  /** How long calls wait while nothing comes. */
  readonly timeoutMs: number
  /** The error of calls that have waited so long. */
  silence(): ErrorData
  /** Whether a silent connection may be dead. Between processes of one machine the system says when it is. */
  readonly isNetwork: boolean
  /** Whether there are other servers to go to. */
  readonly hasAlternatives?: boolean
  /** Whether another process can take over as the writer. */
  readonly canTakeOver: boolean
  close(): Promise<void>
}

/** Returns the dialer of a client that makes no second connection. */
export function singleConnection(own: Pick<Dialer, 'timeoutMs' | 'isNetwork' | 'silence'>): Dialer {
  const dial = () => Promise.reject(fromData(own.silence()))
  return { ...own, dial, canTakeOver: false, async close() {} }
}
