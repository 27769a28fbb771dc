// The types of 'tetralog/postgres' for a CommonJS module. index.d.cts says why it needs its own.
import type * as entry from './dist/src/journals/postgres.js' with { 'resolution-mode': 'import' }

export type PostgresJournalSettings = entry.PostgresJournalSettings
export declare const postgresJournal: typeof entry.postgresJournal
