// The HTTP API is declared as a table of routes (routes.ts), so that routing, permissions and the OpenAPI document cannot
// disagree. This file defines a route, and the call that its handler receives.

import type { Permission } from '../../core/permissions.js'
import type { Store } from '../../store.js'
import type { HttpContext } from './context.js'
import type { HttpExchange } from './exchange.js'

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>

export interface Parameter {
  readonly name: string
  readonly in: 'query' | 'path' | 'header'
  readonly description: string
  /** A parameter of the type `array` may be repeated. */
  readonly schema: Schema
  /** Set for a required query parameter. Path parameters are always required. */
  readonly required?: true
}

/** Describes a successful response. `content` has its schemas by media type. */
export interface ResponseSpec {
  readonly description: string
  readonly content?: Readonly<Record<string, Schema>>
  readonly headers?: Readonly<Record<string, string>>
}

export interface Route {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** `{name}` matches one path segment, and a star at the end matches the rest of the path. */
  readonly path: string
  /** The permission that it needs; `null` if everybody may call it. */
  readonly right: Permission | null
  /** Whether a limited token may call it. Such a route must read only through `Call.store`, never through `Call.whole`. */
  readonly allowsLimited?: true
  readonly summary: string
  /** Its operation id in OpenAPI. A route without one is left out of that document, and its parameters are not checked. */
  readonly id?: string
  readonly parameters?: readonly Parameter[]
  readonly body?: { readonly required: boolean; readonly content: Readonly<Record<string, Schema>> }
  readonly answers?: Readonly<Record<number, ResponseSpec>>
  /** What its own errors mean, by status. */
  readonly problems?: Readonly<Record<number, string>>
  /** Set for health checks and metrics, which are served even when the server is at its limits or is stopping. */
  readonly isProbe?: true
  isStream?(exchange: HttpExchange): boolean
  answer(call: HttpCall): Promise<void> | void
}

export interface HttpCall extends HttpContext {
  /** The store as the caller sees it. */
  readonly store: Store
  /** Whether the caller's token is limited to some events. */
  readonly isLimited: boolean
  readonly exchange: HttpExchange
  /** The caller's permission. */
  readonly right: Permission | undefined
  /** The name or subject of the caller's token. */
  readonly tokenName?: string | undefined
  /** Why the caller has no permission, or why its cookie was ignored. */
  readonly reason?: string | undefined
  readonly path: string
  /** The path parameters and the query parameters. */
  readonly parameters: URLSearchParams
}
