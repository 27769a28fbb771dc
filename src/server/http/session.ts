// Exchanges a token for a session cookie. Browsers need one, because an EventSource cannot send an Authorization header.
import { invalidArgument } from '../../base/errors.js'
import { HttpError } from '../core/problem.js'
import { readObject } from './bodies.js'
import type { HttpCall } from './route.js'

function sessionOf({ store, right, isLimited, name }: HttpCall): object {
  const readOnly = right !== undefined && store.readOnly
  return {
    right: right ?? null,
    ...(isLimited && { isLimited }),
    ...(readOnly && { readOnly }),
    name,
  }
}

export function showSession(call: HttpCall): void {
  call.exchange.json(200, sessionOf(call))
}

export async function beginSession(call: HttpCall): Promise<void> {
  const { exchange, access } = call
  const { token } = await readObject(exchange, ['token'])
  if (typeof token !== 'string') throw invalidArgument('body.token', 'must be a string')
  const { right, restriction, reason = '' } = await access.verifyToken(token)
  if (right === undefined) throw new HttpError(401, 'ERR_FORBIDDEN', reason, { needed: 'read' })
  const session = sessionOf({ ...call, right, isLimited: restriction !== undefined })
  exchange.json(200, session, { 'set-cookie': access.cookie(token, exchange) })
}

export function endSession({ exchange, access }: HttpCall): void {
  exchange.send(204, '', { 'set-cookie': access.cookie(undefined, exchange) })
}
