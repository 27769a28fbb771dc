// Exchanges a token or a sign-in code for a session cookie. Browsers need one, because an EventSource cannot send an Authorization header.
import { invalidArgument } from '../../core/errors/errors.js'
import { HttpError } from '../core/problem-details.js'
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
  const { exchange, access, reason } = call
  exchange.json(200, { ...sessionOf(call), ...(access.hasToken(exchange) && { reason }) })
}

async function tokenOf({ exchange, access }: HttpCall): Promise<string> {
  const { token, code } = await readObject(exchange, ['token', 'code'])
  if (code === undefined) {
    if (typeof token === 'string') return token
    throw invalidArgument('body.token', 'must be a string')
  }
  if (typeof code !== 'string' || token !== undefined)
    throw invalidArgument('body.code', 'must be a string, and come without a token')
  const ofLink = access.redeem(code)
  if (ofLink !== undefined) return ofLink
  const detail = 'The link has been used, or has expired: sign in with a token.'
  throw new HttpError(401, 'ERR_FORBIDDEN', detail, { needed: 'read' })
}

export async function beginSession(call: HttpCall): Promise<void> {
  const { exchange, access } = call
  const token = await tokenOf(call)
  const { right, restriction, reason = '' } = await access.verifyToken(token)
  if (right === undefined) throw new HttpError(401, 'ERR_FORBIDDEN', reason, { needed: 'read' })
  const session = sessionOf({ ...call, right, isLimited: restriction !== undefined })
  exchange.json(200, session, { 'set-cookie': access.cookie(token, exchange) })
}

export function endSession({ exchange, access }: HttpCall): void {
  exchange.send(204, '', { 'set-cookie': access.cookie(undefined, exchange) })
}
