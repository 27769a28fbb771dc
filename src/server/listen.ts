// A server for a store, on one port.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { ServeSettings } from '../arguments/serve-options.js'
import type { Store } from '../store.js'
import type { Serving } from '../types/serving.js'

export async function listen(store: Store, settings: ServeSettings): Promise<Serving> {
  const server = createServer((_, response) => response.end(store.id))
  await once(server.listen(settings.port, settings.host ?? '127.0.0.1'), 'listening')
  return {
    url: `http://localhost:${(server.address() as AddressInfo).port}`,
    token: randomBytes(24).toString('base64url'),
    close: async () => void (await once(server.close(), 'close')),
  }
}
