// Lets pages follow the events: the store's own server, and the tokens that it accepts.
import { readFile } from 'node:fs/promises'
import { SignJWT } from 'jose'
import type { Store } from 'tetralog'
import type { ShopEvent } from './events.js'

/** Serves the store to pages of some origins until it closes. Returns a function that issues tokens. */
export async function serveEvents(
  store: Store<ShopEvent>,
  port: number,
  origins: readonly string[],
  secretFile: string,
): Promise<() => Promise<string>> {
  await store.serve({ host: '127.0.0.1', port, origins, jwt: { secret: secretFile } })
  const secret = await readFile(secretFile)
  // A real shop would limit the token to the entities of the user who is signed in.
  const tetralog = { right: 'read', entity: ['order:*', 'item:*', 'customer:*'] }
  return () =>
    new SignJWT({ sub: 'page', tetralog })
      .setProtectedHeader({ alg: 'HS256' })
      .setExpirationTime('5m')
      .sign(secret)
}
