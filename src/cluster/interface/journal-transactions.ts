// What a journal offers if its database can commit an entry together with a program's rows. The store's side is
// `cluster/transactions.ts`.

/** The key under which a journal has its `JournalTransactions`. It may come from another of the package's bundles. */
export const JOURNAL_TRANSACTIONS = Symbol.for('tetralog.transactions')

export interface JournalTransactions {
  /** It may wait for a connection without limit. */
  begin(): Promise<JournalTransaction>
}

export interface JournalTransaction {
  /**
   * Calls the program's function with a client. Once this resolves, a commit waits for no lock of the program. It rejects
   * as soon as the connection is lost, even if the function is still running.
   */
  run(work: (sql: unknown) => unknown): Promise<void>
  /** Set if it has become certain since `run()` that a commit would fail. */
  readonly failure: Error | undefined
  /**
   * Stores an entry and commits, on the condition of `Journal.put()`. After `false`, it can be called again with another
   * entry. After a rejection, the outcome is unknown, and the error explains a commit that turns out to have failed.
   */
  commit(n: number, item: Uint8Array, hashBefore: Uint8Array): Promise<boolean>
  /** Rolls back unless a commit has been sent, and frees the connection. It never rejects, and may be called again. */
  end(): Promise<void>
}
