// The RPC transport over the network: a WebSocket, which proxies pass on.
import type { Socket } from 'node:net'
import type { WebSocket } from 'ws'
import { requireInstalled } from '../base/installed.js'
import type { Transport } from './channel.js'

export const SUBPROTOCOL = 'tetralog.1'
/** The most bytes of a frame. Longer messages go in several, so that a stranger cannot make a server wait for a large one. */
export const FRAME_BYTES = 2 << 20

/** Loads `ws` when it is needed. It is CommonJS, which does not run in every bundle, so it is taken from where it is installed. */
export function loadWebSocket(): typeof WebSocket {
  return requireInstalled('connect()', "needs the package 'ws', which is not in a bundle")('ws')
}

export function overWebSocket(socket: WebSocket, raw: Socket): Transport {
  return {
    // On a slow line a frame takes long.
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
