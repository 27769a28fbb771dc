import { ERROR_BRAND } from '../core/errors/brand.js'

/** Has the fields of a `TetralogError` and passes `instanceof` for it, without importing that class into this entry. */
class ProofError extends Error {
  readonly code = 'ERR_PROOF'
  readonly written = false

  override get name(): string {
    return 'TetralogError'
  }

  get retryable(): boolean {
    return false
  }

  get [ERROR_BRAND](): boolean {
    return true
  }
}

export function refuse(message: string): never {
  throw new ProofError(message)
}
