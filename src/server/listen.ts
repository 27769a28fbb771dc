// The server makes a store available to other programs. One port carries the HTTP API (http/), the RPC connections of
// `Store.connect()` (rpc-*.ts), and the gRPC protocols of KurrentDB (kurrent/) and EventfoldDB (eventfold/). They all share the
// authentication and the limits in core/, so no protocol offers a way around them.
//
// This file starts the components and shuts them down. To follow a request, read core/port.ts and then dispatcher.ts.

import { isIPv6 } from 'node:net'
import { Conditions } from '../core/health/conditions.js'
import type { Store } from '../store.js'
import { contextOf } from '../store.js'
import type { Serving } from '../types/serving.js'
import { AcceptGate } from './core/accept-gate.js'
import { Access } from './core/access.js'
import { tlsServer } from './core/certificates.js'
import { newToken } from './core/generated-token.js'
import { LIMITS, type Limits } from './core/limits.js'
import { Port } from './core/port.js'
import { SignInCode } from './core/sign-in-code.js'
import { Tokens } from './core/tokens.js'
import { Dispatcher, type DispatchSettings } from './dispatcher.js'
import type { ServeSettings } from './program/options.js'

/** Serves a store until `close()`, which leaves the store open. Only tests pass `limits`. */
export async function listen(
  store: Store,
  settings: DispatchSettings,
  limits: Limits = LIMITS,
): Promise<Serving> {
  const tokens = new Tokens(settings.ownToken ?? newToken(), settings.nodeToken)
  const signed =
    settings.jwt && new (await import('./core/signed-tokens.js')).SignedTokens(settings.jwt)
  const code = new SignInCode(settings.signInCodeMs ?? limits.signInCodeMs)
  const access = new Access(tokens, signed, code, settings, store.id)
  const gate = new AcceptGate()
  const dispatcher = new Dispatcher(
    store,
    access,
    limits,
    gate,
    () => port?.connections ?? 0,
    settings,
  )
  const conditions = new Conditions()
  const { session } = contextOf(store, 'serve')
  session.readsOwnCopy = true
  const watches = [session.health.conditions.include(conditions)]
  let port: Port | undefined
  let closing: Promise<void> | undefined
  const close = (): Promise<void> => {
    for (const stop of watches.splice(0)) stop()
    signed?.close()
    closing ??= Promise.all([dispatcher.close(), port?.close()]).then(() => {})
    return closing
  }
  try {
    const onChange = (): void => dispatcher.cutRevoked()
    if (settings.tokens !== undefined)
      watches.push(
        await tokens.follow(
          settings.tokens,
          limits.pollMs,
          signed !== undefined,
          conditions,
          onChange,
        ),
      )
    await signed?.follow(limits, conditions, onChange)
    const tls = settings.tls && (await tlsServer(settings.tls, limits.pollMs, conditions))
    if (tls !== undefined) watches.push(tls.stop)
    port = new Port(dispatcher, limits, gate, conditions, tls?.server)
    const url = urlOf(settings, await port.listen(settings.host, settings.port))
    const signInUrl = `${url}/#/sign-in?code=${code.text}`
    return { url, token: tokens.own, signInUrl, signInExpiresAt: new Date(code.expiresAt), close }
  } catch (error) {
    await close()
    throw error
  }
}

function urlOf({ host = 'localhost', tls }: ServeSettings, port: number): string {
  const name = host === '0.0.0.0' || host === '::' ? 'localhost' : host
  return `${tls === undefined ? 'http' : 'https'}://${isIPv6(name) ? `[${name}]` : name}:${port}`
}
