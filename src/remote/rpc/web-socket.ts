// The network transport for RPC. It uses a WebSocket, because HTTP proxies let those through.
import type { Socket } from 'node:net'
import type { WebSocket } from 'ws'
import { requireInstalled } from '../../files/installed.js'
import type { Transport } from './channel.js'

export const SUBPROTOCOL = 'tetralog.1'
/**
 * The size limit of a frame. Longer messages are split, so that an unknown client cannot make a server buffer a large
 * frame.
 */
export const FRAME_BYTES = 2 << 20

/** Loads `ws` on demand from the installed package, where it is a bundle of its own. */
export function loadWebSocket(): typeof WebSocket {
  const require = requireInstalled('connect()', 'needs a library that is not in a bundle')
  return require('./dist/chunks/ws.cjs')
}

export function overWebSocket(socket: WebSocket, raw: Socket): Transport {
  return {
    // Count raw bytes, because one frame can take long on a slow connection.
    bytesRead: () => raw.bytesRead,
    write(bytes, done) {
      for (let at = 0; at < bytes.length; at += FRAME_BYTES) {
        socket.send(
          bytes.subarray(at, at + FRAME_BYTES),
          at + FRAME_BYTES < bytes.length ? undefined : done,
        )
      }
    },
    listen(onBytes, onEnd) {
      socket.on('message', onBytes).on('error', onEnd).on('close', onEnd)
    },
    pause: (isPaused) => (isPaused ? socket.pause() : socket.resume()),
    end: () => socket.close(1001),
    destroy: () => socket.terminate(),
  }
}
