// @ts-check
// The pages of the API reference. The main entry point is too large for one page, so it is divided by topic.

/**
 * @typedef {object} Topic
 * @property {string} file The page's name, without `.md`.
 * @property {string} title
 * @property {string} summary
 */

/**
 * The pages of the main entry point. A declaration goes to the first page whose `sources` match its file below src/.
 *
 * @type {readonly (Topic & { sources: RegExp })[]}
 */
export const TOPICS = [
  {
    file: 'store',
    title: 'The Store class',
    summary: 'Every method of a store.',
    sources: /^store$/,
  },
  {
    file: 'opening',
    title: 'Opening and inspecting',
    summary: 'The options for opening a store, its statistics, and the reports of its checks.',
    sources: /^types\/(store|problems|progress)$|manual-time/,
  },
  {
    file: 'events',
    title: 'Events and appends',
    summary: 'New and recorded events, append conditions, receipts, schemas, ids and clocks.',
    sources: /^types\/(events|appends|transactions|schemas)$|^core\/codec\//,
  },
  {
    file: 'reading',
    title: 'Reading',
    summary: 'Filters, queries, subscriptions and indexes.',
    sources:
      /^types\/(filters|reads|following|indexes)$|^core\/read\/|^integrity\/(links|exported-event)$/,
  },
  {
    file: 'folds',
    title: 'Folds and projections',
    summary: 'Folds, commands, projections, snapshots and stored values.',
    sources: /^types\/(folds|state)$|state-views/,
  },
  {
    file: 'consumers',
    title: 'Consumers',
    summary: 'Consumers, deliveries, timers, dead letters and leases.',
    sources: /^types\/consumers$|handler-errors/,
  },
  {
    file: 'deletion',
    title: 'Deletion and retention',
    summary: 'Deleting and redacting events, retention rules and compaction.',
    sources: /^types\/(deletion|compaction)$/,
  },
  {
    file: 'keys',
    title: 'Encryption and integrity',
    summary: 'Personal data, vaults, erasure, keys and signers.',
    sources: /^types\/(personal|keys)$|\/(secrets|signer)$/,
  },
  {
    file: 'backups',
    title: 'Backups, import and export',
    summary: 'Buckets, backups, restore points, and events in files.',
    sources: /^types\/(bucket|uploads|transfer)$/,
  },
  {
    file: 'servers',
    title: 'Servers and clusters',
    summary: 'Serving a store, journals and nodes.',
    sources: /^types\/(serving|cluster)$/,
  },
  {
    file: 'telemetry',
    title: 'Telemetry',
    summary: 'The messages of the diagnostics channels.',
    sources: /^types\/telemetry$/,
  },
  {
    file: 'errors',
    title: 'Errors',
    summary: '`TetralogError`, and the fields of each error code.',
    sources: /error/,
  },
]

/** @type {Readonly<Record<string, string>>} What each of the other entry points is for. Each has one page. */
export const ENTRY_SUMMARIES = {
  nats: "A cluster's journal in NATS JetStream.",
  postgres: "A cluster's journal in PostgreSQL.",
  proof: 'Verifies signed heads and proofs, without the store or Node.js.',
  emmett: 'An event store for the framework Emmett.',
  testing: 'Given-when-then tests on a store in memory.',
  sql: 'Projections into the tables of a SQL database.',
  client: 'A client for a server, in any runtime that has `fetch()`.',
}
