// The contract between a store and a database that keeps a projection's rows together with its checkpoint.
import { hash } from 'node:crypto'
import type { Checkpoint } from '../../types/index.js'

/** The key of the store's hidden method that runs such a projection. 'tetralog/sql', a separate entry, calls it. */
export const PROJECT_INTO = Symbol.for('tetralog.projectInto')

/** The short digest by which a checkpoint names its match or its schema. */
export const digestOf = (text: string): string => hash('sha256', text).slice(0, 10)

/** What the database records about a projection. */
export interface TargetState {
  /** A random id that names the lease, so that each database is filled by one process. */
  readonly id: string
  /** The id of the store that the events came from. */
  readonly store: string
  /** The projection's revision, or -1 before the first `reset`. */
  readonly revision: number
  readonly checkpoint: Checkpoint
  /** Says which deletions and erasures the tables reflect, in up to 23 characters. Releases up to 0.4.0 left it empty. */
  readonly marks: string
}

/** The part of the state that a transaction expects. */
export type ExpectedTargetState = Pick<TargetState, 'id' | 'marks'> & Partial<TargetState>

/**
 * The work of one transaction. It yields the result of each call, and is resumed with it. Only promises are awaited, so with a
 * synchronous driver no other code runs during the transaction.
 */
export type Steps<Result = void> = Generator<unknown, Result, unknown>

export interface StoredTargetState {
  readonly state: TargetState
  /** The digest of the match that may move the checkpoint. Version 0.2.0 did not record it. */
  readonly match: string | undefined
  readonly hasOtherSchema: boolean
}

/** Calls the program's functions inside a transaction. */
export interface Transaction<Sql> {
  /** Returns a promise, which must be yielded, unless the work is already done. */
  call(work: (sql: Sql) => unknown): Promise<void> | undefined
  /** If `work` throws an error for which `isSkipped` is true, this undoes only its writes, and returns false. */
  callOrUndo(work: (sql: Sql) => unknown, isSkipped: (error: unknown) => boolean): Steps<boolean>
}

export type TransactionWork<Sql> = (transaction: Transaction<Sql>) => Steps

export interface ProjectionTarget<Sql> {
  /** Reads the state, and creates it if it is missing. */
  read(): Promise<StoredTargetState>
  /**
   * Does the work and stores `next` in one transaction. Returns false without doing it if the state is not `expected`,
   * or belongs to another definition.
   */
  commit(
    expected: ExpectedTargetState,
    next: TargetState,
    work: TransactionWork<Sql>,
  ): Promise<boolean>
  /** Like `commit()`, for work that replaces the tables, whichever definition has built them. */
  reset(
    expected: ExpectedTargetState,
    next: TargetState,
    work: TransactionWork<Sql>,
  ): Promise<boolean>
  /**
   * Hands the checkpoint from one match to another, wherever it is by now, and returns it. Returns undefined if the id, the
   * marks, the revision or the match has changed.
   */
  sign(state: TargetState, from: string | undefined, to: string): Promise<Checkpoint | undefined>
  /** Whether an error means that the database is down or busy, as opposed to refusing a statement. */
  isOutage(error: unknown): boolean
  /** Whether the program has closed the database. */
  readonly isClosed: boolean
  /** Stops using the database, and abandons a transaction that is under way if the driver can do that safely. */
  close(): void
}

/** A mistake of the program that no rollback can undo, so that the projection has to stop. */
export interface ProgramFault {
  readonly error: Error
  /** Whether the committed tables may lack a write. */
  readonly hasLostWrite: boolean
}

/** Opens the target of the projection with this name. `match` is the digest of its filters. */
export type OpenTarget<Sql> = (
  name: string,
  match: string,
  onFault: (fault: ProgramFault) => void,
) => ProjectionTarget<Sql>
