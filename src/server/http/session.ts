// The cookie, for browsers: an EventSource cannot send a token.
import { invalidArgument } from '../../base/errors.js'
import { HttpError } from '../core/problem.js'
import { readObject } from './bodies.js'
import type { Call } from './route.js'

export function showSession({ exchange, right, isLimited, name }: Call): void {
  exchange.json(200, { right: right ?? null, ...(isLimited && { isLimited }), name })
}

export async function beginSession({ exchange, access, name }: Call): Promise<void> {
  const { token } = await readObject(exchange, ['token'])
  if (typeof token !== 'string') throw invalidArgument('body.token', 'must be a string')
  const { right, restriction, reason = '' } = await access.verifyToken(token)
  if (right === undefined) throw new HttpError(401, 'ERR_FORBIDDEN', reason, { needed: 'read' })
  const session = { right, ...(restriction && { isLimited: true }), name }
  exchange.json(200, session, { 'set-cookie': access.cookie(token, exchange) })
}

export function endSession({ exchange, access }: Call): void {
  exchange.send(204, '', { 'set-cookie': access.cookie(undefined, exchange) })
}
