// The one-time code in a server's sign-in link. Links end up in logs and in a browser's history, so they never hold a token.
import { hash } from 'node:crypto'
import { dateNow, randomBytes } from '../../core/loop/platform.js'

export class SignInCode {
  readonly text = randomBytes(16).toString('hex')
  readonly expiresAt: number
  #isUsed = false

  constructor(validMs: number) {
    this.expiresAt = dateNow() + validMs
  }

  /** Returns true at most once. It compares hashes, so that its timing reveals nothing about the code. */
  redeem(given: string): boolean {
    if (this.#isUsed || dateNow() >= this.expiresAt) return false
    if (hash('sha256', given) !== hash('sha256', this.text)) return false
    this.#isUsed = true
    return true
  }
}
