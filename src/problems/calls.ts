// Declares the writer calls that look for problems.

import type { CallDeclaration } from '../core/calls/writer.js'
import type { Condition } from '../core/health/conditions.js'
import type { OfUploader } from '../stats/calls.js'
import type { Damage, Problem } from '../types/index.js'

/** What the writer contributes to `problems()`. */
export interface WriterReport {
  readonly problems: readonly Problem[]
  /** What the writer's components, its clients and other nodes have raised. */
  readonly conditions: readonly Condition[]
  /** Whether the store was opened with `readOnly`, so that the reporting process does not actually write it. */
  readonly isReadOnly?: boolean
  readonly isBoundToVault?: boolean
  /** The vault's problems, which a server that has the vault adds on request. */
  readonly ofVault?: readonly Problem[]
}

export interface ProblemsRequest {
  /** Whether the caller cannot check the vault itself. */
  readonly lacksVault: boolean
  /** The caller's process, if it logs this store's problems as those of a vault. */
  readonly loggedIn: string | undefined
}

export const WRITER_PROBLEMS: CallDeclaration<
  ProblemsRequest | undefined,
  WriterReport & OfUploader
> = {
  name: 'writerProblems',
  action: 'problems()',
  right: 'read',
}

/** Makes the writer look for damage that a reader has found at some positions, or without them anywhere. */
export const CHECK_DAMAGE: CallDeclaration<Damage['positions'], void> = {
  name: 'checkDamage',
  action: 'Reporting damage',
  right: 'admin',
  lasts: 'long',
}
