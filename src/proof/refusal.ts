import { ERROR_BRAND } from '../base/signed-formats.js'

/** Has the fields of every `TetralogError`, and counts as an instance of that class. */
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
