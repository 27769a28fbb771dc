// Permissions of a server's callers.
import { forbidden } from './errors/errors.js'

/** Each permission includes those before it. */
export const PERMISSIONS = ['read', 'append', 'admin'] as const
export type Permission = (typeof PERMISSIONS)[number]

/** Throws ERR_FORBIDDEN unless `has` includes `needed`. An unauthenticated caller has no permission. */
export function demand(has: Permission | undefined, needed: Permission, call: string): void {
  if (has !== undefined && PERMISSIONS.indexOf(has) >= PERMISSIONS.indexOf(needed)) return
  throw forbidden(call, needed, has)
}
