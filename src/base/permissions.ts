// Rights of those who call a server.
import { forbidden } from './errors.js'

/** Each right includes those before it. */
export const RIGHTS = ['read', 'append', 'admin'] as const
export type Right = (typeof RIGHTS)[number]

/** Throws ERR_FORBIDDEN unless a right includes the one that a call needs. Who is not known has none. */
export function demand(has: Right | undefined, needed: Right, call: string): void {
  if (has !== undefined && RIGHTS.indexOf(has) >= RIGHTS.indexOf(needed)) return
  throw forbidden(call, needed, has)
}
