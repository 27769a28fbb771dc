// Which release has which feature.

/** The commits that had the version 0.1.0, from the oldest to the newest. */
const EARLY = ['0.1.0-2e33efb', '0.1.0-8b3eddf', '0.1.0-57575247', '0.1.0-c4ead1f1']

/** The first release with each feature. */
const FIRST = {
  appends: EARLY[0],
  // This release also brought deletions, imports, backups, folds, consumers and retention rules.
  state: EARLY[1],
  // It also brought clients, and folds with `facts`.
  clusters: EARLY[2],
  eventCounts: EARLY[2],
  textIds: EARLY[2],
  // It also brought filters by id.
  globs: EARLY[3],
  encryption: EARLY[3],
  indexes: EARLY[3],
  limitedTokens: EARLY[3],
  protection: EARLY[3],
  pullConsumers: EARLY[3],
  redactedTags: EARLY[3],
  // It also brought compressed and cold segments.
  buckets: '0.2.0',
  declarations: '0.2.0',
  encryptedErrors: '0.2.0',
  exactNumbers: '0.2.0',
  sql: '0.2.0',
  storedRetries: '0.2.0',
  timers: '0.2.0',
  storedDeclarations: '0.3.0',
}

const versionOf = (release) => release.replace(/-.*/, () => `.${EARLY.indexOf(release)}`)

/** Returns a function that tells whether a release has a feature. */
export const featuresOf = (release) => (feature) =>
  versionOf(release).localeCompare(versionOf(FIRST[feature]), 'en', { numeric: true }) >= 0
