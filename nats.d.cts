// The types of 'tetralog/nats' for a CommonJS module. index.d.cts says why it needs its own.
import type * as entry from './dist/src/journals/nats.js' with { 'resolution-mode': 'import' }

export type NatsJournalSettings = entry.NatsJournalSettings
export declare const natsJournal: typeof entry.natsJournal
