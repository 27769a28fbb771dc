// The cookie, for browsers: an EventSource cannot send a token.
import { invalidArgument } from '../../base/errors.js'
import { HttpError } from '../core/problem.js'
import { readObject } from './bodies.js'
import type { Call } from './route.js'

export function showSession({ exchange, right }: Call): void {
  exchange.json(200, { right: right ?? null })
}

export async function beginSession({ exchange, access }: Call): Promise<void> {
  const { token } = await readObject(exchange, ['token'])
  if (typeof token !== 'string') throw invalidArgument('body.token', 'must be a string')
  const right = access.tokens.ofToken(token)
  if (right === undefined) {
    const detail = 'The server does not know the token: use one that it has.'
    throw new HttpError(401, 'ERR_FORBIDDEN', detail, { needed: 'read' })
  }
  exchange.json(200, { right }, { 'set-cookie': access.cookie(token, exchange) })
}

export function endSession({ exchange, access }: Call): void {
  exchange.send(204, '', { 'set-cookie': access.cookie(undefined, exchange) })
}
