// Detects clients that stall while sending a request. A request may take any length of time as long as bytes keep arriving.
import type { Socket } from 'node:net'
import { setInterval } from '../../core/loop/platform.js'
import type { Limits } from './limits.js'

export type SendLimits = Pick<Limits, 'sendMs' | 'sendBytes'>

/**
 * Calls `onSlow` with a message whenever a socket has delivered too few bytes, until the returned interval is cleared. It
 * measures the whole connection, because over HTTP/2 a request may have to wait behind others.
 */
export function watchSender(
  socket: Pick<Socket, 'bytesRead'>,
  { sendMs, sendBytes }: SendLimits,
  onSlow: (message: string) => void,
): NodeJS.Timeout {
  let before = socket.bytesRead
  return setInterval(() => {
    const { bytesRead } = socket
    if (bytesRead - before < sendBytes) {
      onSlow(
        `The request has not arrived, and less than ${sendBytes} bytes came in ${sendMs / 1000} seconds: send it again, whole.`,
      )
    }
    before = bytesRead
  }, sendMs)
}
