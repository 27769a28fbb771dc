// @ts-check
// Races that were fixed. Each mutant takes a fix out again, while the simulation's bundle is made.

/**
 * @typedef {object} Race
 * @property {string} name
 * @property {string} workload
 * @property {string} mode
 * @property {readonly (readonly [file: string, from: string, to: string])[]} edits Files are below src/.
 */

const COMPACTION = 'consumers/compaction.ts'
const HOLDS = 'deletion/retention/holds.ts'
const OWNERS = 'consumers/ownership/owners.ts'
const OWNERSHIP = 'consumers/ownership/ownership.ts'
const REGISTRY = 'folds/projections/registry.ts'
const DECISION_APPEND = 'folds/commands/decision-append.ts'
const REPLAYS = 'sql/projection/replays.ts'
const STATE = 'consumers/state/state.ts'
const SUBMISSIONS = 'remote/submissions.ts'

/** @type {readonly Race[]} */
export const races = [
  {
    name: 'append-bypasses-the-payload-hook',
    workload: 'encryption',
    mode: 'embedded',
    edits: [
      ['core/append/event-packer.ts', 'const encoder = this.#encoder', 'const encoder = undefined'],
    ],
  },
  {
    name: 'shared-read-exposes-its-bytes',
    workload: 'subscribers',
    mode: 'embedded',
    edits: [['core/read/batch.ts', 'if (isShared) return new CopyingBatch(bytes, source)', '']],
  },
  {
    name: 'shared-read-passes-undelivered-events',
    workload: 'subscribers',
    mode: 'embedded',
    edits: [['core/subscribe/follower.ts', 'this.#sharedRead?.position ?? ', '']],
  },
  {
    name: 'new-order-drops-later-events-of-a-key',
    workload: 'consumers',
    mode: 'embedded',
    edits: [
      [
        'consumers/run/regrouping.ts',
        'position === record.position ? record : pendingAt(position)]',
        'position === record.position ? record : pendingAt(position)]; break',
      ],
    ],
  },
  {
    name: 'slow-handler-leaves-its-concurrency',
    workload: 'limits',
    mode: 'embedded',
    edits: [
      ['consumers/handler/handler-runner.ts', 'running < this.#job.options.maxHandlers', 'true'],
    ],
  },
  {
    name: 'rate-limit-saves-no-reservation',
    workload: 'limits',
    mode: 'embedded',
    edits: [['consumers/run/rate-limiter.ts', 'open === 0 ?', 'true ?']],
  },
  {
    name: 'global-concurrency-forgets-strays',
    workload: 'limits',
    mode: 'connected',
    edits: [['consumers/pull/leases.ts', '(this.#strays?.size ?? 0)', '0']],
  },
  {
    name: 'new-run-ignores-the-pause',
    workload: 'limits',
    mode: 'embedded',
    edits: [['consumers/run/start-gate.ts', 'this.isPaused = isPaused', 'this.isPaused = false']],
  },
  {
    name: 'run-finishes-beyond-its-result',
    workload: 'limits',
    mode: 'connected',
    edits: [['consumers/pull/leases.ts', 'if (next > position) break', '']],
  },
  {
    name: 'outage-of-the-store-uses-up-attempts',
    workload: 'consumers',
    mode: 'embedded',
    edits: [
      [
        'consumers/handler/failures.ts',
        'return passing && waitFor(passing, event.position)',
        'return undefined',
      ],
    ],
  },
  {
    name: 'old-machine-is-refused-after-a-rollback',
    workload: 'operator',
    mode: 'embedded',
    edits: [['open/bucket/update.ts', '(await update(directory, options))', 'false']],
  },
  {
    name: 'store-is-written-without-its-bucket',
    workload: 'operator',
    mode: 'embedded',
    edits: [
      ['bucket/store/refusal.ts', 'record === undefined || skipsBucket', '!record || !bucket'],
    ],
  },
  {
    name: 'store-leaves-its-prefix-unasked',
    workload: 'operator',
    mode: 'embedded',
    edits: [['bucket/store/refusal.ts', 'url === bucket.movedFrom', 'true']],
  },
  {
    name: 'compaction-ends-the-restore-points',
    workload: 'operator',
    mode: 'embedded',
    edits: [
      ['deletion/compaction/compact.ts', "'ifRemoved' : 'never'", "'ifRemoved' : 'ifRemoved'"],
    ],
  },
  {
    name: 'recorded-durability-is-dropped',
    workload: 'operator',
    mode: 'embedded',
    edits: [['bucket/recorded-settings.ts', ' ?? second.isDefaultDurability', '']],
  },
  {
    name: 'node-commits-a-lone-append-itself',
    workload: 'commands',
    mode: 'nodes',
    edits: [[SUBMISSIONS, 'this.#isNode || native.hasCold', 'native.hasCold']],
  },
  {
    name: 'erasure-trusts-a-looser-declaration',
    workload: 'declarations',
    mode: 'connected',
    edits: [
      [
        'personal/declaring/encrypted-ranges.ts',
        'after !== undefined && isStrict',
        'after !== undefined',
      ],
    ],
  },
  {
    name: 'standby-ends-on-a-full-disk',
    workload: 'consumers',
    mode: 'connected',
    edits: [[OWNERSHIP, 'isInterruption(error) || isTemporary(error)', 'isInterruption(error)']],
  },
  {
    name: 'late-save-brings-back-purged-data',
    workload: 'resets',
    mode: 'connected',
    edits: [
      [COMPACTION, '!isRunning && (await consumerOwners(context).mayHaveOwner(name))', 'false'],
    ],
  },
  {
    name: 'run-starts-during-a-rewrite',
    workload: 'dead-letters',
    mode: 'nodes',
    edits: [
      [OWNERS, 'this.#changing.run(name, () => this.#state.settled())', 'this.#state.settled()'],
    ],
  },
  {
    name: 'request-keeps-an-erased-message',
    workload: 'resets',
    mode: 'nodes',
    edits: [
      [COMPACTION, 'await consumerOwners(context).eraseRequests()', ''],
      ['cluster/consumer-leases.ts', "request.to === 'progress'", 'false'],
      ['cluster/pull-forwarder.ts', 'await withoutDeleted(this.#session, request)', 'request'],
    ],
  },
  {
    name: 'rule-passes-an-unrecorded-projection',
    workload: 'commands',
    mode: 'embedded',
    edits: [
      [REGISTRY, 'this.#registrar.wake(1000)', 'void this.#unrecorded.delete(key)'],
      [REGISTRY, 'hasBegun && !isRecorded && !isKnown', 'false'],
    ],
  },
  {
    name: 'rule-passes-a-consumer',
    workload: 'expiry',
    mode: 'embedded',
    edits: [[HOLDS, 'held.push({ filters, after })', '']],
  },
  {
    name: 'rule-passes-a-fold-over-an-entity',
    workload: 'commands',
    mode: 'embedded',
    edits: [[HOLDS, 'await step.expiry.spareLasting(specOf(need))', 'void need']],
  },
  {
    name: 'rule-passes-a-command-over-a-query',
    workload: 'commands',
    mode: 'embedded',
    edits: [[HOLDS, 'await spare(step, [filterOf(need)], -1)', 'void need']],
  },
  {
    name: 'projection-keeps-deleted-events',
    workload: 'commands',
    mode: 'embedded',
    edits: [['folds/projections/projection.ts', 'if (!isOver()) this.#startRebuild()', '']],
  },
  {
    name: 'starting-owner-keeps-a-message',
    workload: 'dead-letters',
    mode: 'embedded',
    edits: [
      [OWNERS, 'this.#nodes === undefined || !this.#taken.has(name)', '!this.#taken.has(name)'],
      [OWNERSHIP, "request.to === 'passDeleted' && this.#state === 'starting'", 'false'],
    ],
  },
  {
    name: 'compaction-undoes-a-skip',
    workload: 'dead-letters',
    mode: 'embedded',
    edits: [[OWNERS, 'this.#changing.run(name, () => {', 'new Locks().run(name, () => {']],
  },
  {
    name: 'closing-run-saves',
    workload: 'dead-letters',
    mode: 'connected',
    edits: [[OWNERSHIP, 'if (this.isClosing) return run?.end()', 'if (this.isClosing) return']],
  },
  {
    name: 'closing-forgets-a-leaving-run',
    workload: 'dead-letters',
    mode: 'embedded',
    edits: [[OWNERSHIP, 'this.#leaving !== undefined', 'false']],
  },
  {
    name: 'recount-evicts-keys',
    workload: 'dead-letters',
    mode: 'embedded',
    edits: [['consumers/state/waiting-keys.ts', 'this.evict(kept)', 'this.evict()']],
  },
  {
    name: 'save-brings-back-a-finished-key',
    workload: 'consumers',
    mode: 'embedded',
    edits: [[STATE, "key.state !== 'gone'", 'true']],
  },
  {
    name: 'unsaved-dead-letter-outlives-its-event',
    workload: 'dead-letters',
    mode: 'embedded',
    edits: [[STATE, 'const mustMove = isOutdated', 'const mustMove = left && isOutdated']],
  },
  {
    name: 'save-discards-a-count-of-missed-events',
    workload: 'expiry',
    mode: 'connected',
    edits: [[STATE, " && key.state !== 'running') this.#pass", ') this.#pass']],
  },
  {
    name: 'projection-misses-undeleted-events',
    workload: 'commands',
    mode: 'embedded',
    edits: [['folds/projections/state.ts', 'origin, undefined, true', 'origin, undefined']],
  },
  {
    name: 'fold-trusts-the-state-of-other-code',
    workload: 'commands',
    mode: 'embedded',
    edits: [['folds/trust.ts', 'if (!hasAll) return USELESS', 'return hasAll ? TRUSTED : USELESS']],
  },
  {
    name: 'rule-relies-on-a-fold-without-a-revision',
    workload: 'commands',
    mode: 'embedded',
    edits: [['folds/provisional-snapshots.ts', 'if (head === undefined) continue', 'continue']],
  },
  {
    name: 'command-decides-on-deleted-events',
    workload: 'contention',
    mode: 'connected',
    edits: [[DECISION_APPEND, 'context.access.isLimited ? UNSET : stamp.deletionEpoch', 'UNSET']],
  },
  {
    name: 'entry-is-resent-without-its-rows',
    workload: 'transactions',
    mode: 'nodes',
    edits: [
      [
        'cluster/proposer.ts',
        'this.#settle(inFlight.fence, undefined)',
        'this.#settle(entry, undefined)',
      ],
    ],
  },
  {
    name: 'unknown-commit-is-not-fenced',
    workload: 'transactions',
    mode: 'nodes',
    edits: [['cluster/proposer.ts', 'void database.end()', 'transaction.mayBeStored = false']],
  },
  {
    name: 'abandoned-transaction-stores-its-events',
    workload: 'transactions',
    mode: 'nodes',
    edits: [
      [
        'cluster/proposer.ts',
        'alone !== undefined && !canCommit(transaction)',
        'transaction && !canCommit(transaction)',
      ],
    ],
  },
  {
    name: 'statement-outlives-its-rollback',
    workload: 'tables',
    mode: 'embedded',
    edits: [['sql/interceptor.ts', 'intercepted(this, connection)', 'connection']],
  },
  {
    name: 'table-ignores-a-deletion',
    workload: 'tables',
    mode: 'embedded',
    edits: [[REPLAYS, '...deleted.entities, ', '']],
  },
  {
    name: 'table-ignores-an-erasure',
    workload: 'tables',
    mode: 'embedded',
    edits: [[REPLAYS, ', ...erased.entities]', ']']],
  },
  {
    name: 'program-starts-without-schemas',
    workload: 'schemas',
    mode: 'embedded',
    edits: [['schemas/opening.ts', 'if (facts.length > 0) throw unvalidated(facts)', '']],
  },
  {
    name: 'restart-checks-the-oldest-events',
    workload: 'schemas',
    mode: 'embedded',
    edits: [['schemas/opening.ts', 'if (!isChecked) await', 'await']],
  },
  {
    name: 'fold-gets-an-incomplete-event',
    workload: 'schemas',
    mode: 'embedded',
    edits: [
      [
        'schemas/payloads/required-fields.ts',
        'keys === undefined || event.redacted',
        'true || event.redacted',
      ],
    ],
  },
  {
    name: 'command-follows-a-rival',
    workload: 'contention',
    mode: 'connected',
    edits: [[DECISION_APPEND, 'previous?.guard?.token ?? UNSET', 'UNSET']],
  },
  {
    name: 'guess-ignores-a-correction',
    workload: 'contention',
    mode: 'connected',
    edits: [[DECISION_APPEND, 'isGuess ? stamp.correction : UNSET', 'UNSET']],
  },
  {
    name: 'read-skips-the-journal',
    workload: 'reads',
    mode: 'nodes',
    edits: [['core/read/current.ts', "session.catchUp?.('read')", 'Promise.resolve()']],
  },
  {
    name: 'problem-stays-in-its-process',
    workload: 'problems',
    mode: 'connected',
    edits: [['remote/rpc/problem-sharing.ts', 'rpc.sendConditions(list)', 'list']],
  },
  {
    name: 'problem-stays-on-its-node',
    workload: 'problems',
    mode: 'nodes',
    edits: [['cluster/problem-sharing.ts', 'own.length > 0 ? own : undefined', 'undefined']],
  },
  {
    name: 'silent-node-counts-as-healthy',
    workload: 'problems',
    mode: 'nodes',
    edits: [['cluster/cluster.ts', 'isCurrent ? this', 'false ? this']],
  },
  {
    name: 'read-clears-a-failed-write',
    workload: 'problems',
    mode: 'nodes',
    edits: [['cluster/proposer.ts', 'this.failure = error', '']],
  },
  {
    name: 'hung-handler-is-not-listed',
    workload: 'problems',
    mode: 'embedded',
    edits: [['consumers/handler/running-handlers.ts', 'this.#tick++', '']],
  },
  {
    name: 'journal-is-pruned-past-the-base',
    workload: 'commands',
    mode: 'nodes',
    edits: [
      ['cluster/home.ts', 'this.#home.prune(list, below)', 'this.#home.prune(list, below + 500)'],
    ],
  },
]
