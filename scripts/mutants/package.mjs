// Bugs, in the package or the engine, which the tests in TypeScript have to find.

const typescript = (target, test) => ({ target, test })

export const packageMutants = [
  {
    name: 'a damaged value file counts as empty',
    ...typescript(
      'store/index-files',
      'missing and damaged files change no result, and are built again',
    ),
    edits: [['index/declared/mod.rs', 'result.ok().map(|()| found)', 'Some(found)']],
  },
  {
    name: 'the first link of a chain is not checked',
    ...typescript('links', 'a link does not hold if any field of its event is changed'),
    edits: [
      [
        'src/log/read/links.ts',
        '  if (candidates(event, argument)',
        '  if (before === undefined) return undefined\n  if (candidates(event, argument)',
      ],
    ],
  },
  {
    name: 'a consumer handles events that it will get again',
    ...typescript(
      'store/consumer-model',
      'whatever handlers do, every event is handled in order, and its effect is stored once',
    ),
    edits: [
      [
        'src/features/consumers/state/state.ts',
        '.filter((event) => event.position <= lastPassed)',
        '',
      ],
    ],
  },
  {
    name: 'a consumer forgets what came for a key that was aside',
    ...typescript('unit/schedule', 'reads a key again that got events while it was aside'),
    edits: [
      [
        'src/features/consumers/state/waiting-keys.ts',
        'key.lastPassed = Math.max(key.lastPassed, position)',
        '',
      ],
    ],
  },
  {
    name: 'a state as of a position contains later events of its snapshot',
    ...typescript(
      'store/fold-snapshots',
      'asOf a position before the snapshot, the events are applied again',
    ),
    edits: [
      ['src/features/folds/history.ts', '(await input.isWithin(origin.version, asOf))', 'true'],
    ],
  },
  {
    name: 'a decision over a query is appended although another event matches by then',
    ...typescript('store/executing', 'over a query lets the caller decide again too'),
    edits: [
      [
        'src/features/folds/input.ts',
        '{ unless: { match: this.filters, after: position } }',
        '{ unless: { match: [], after: position } }',
      ],
    ],
  },
  {
    name: 'a rule hides events that a read model still lacks',
    ...typescript(
      'store/read-models',
      'one that does not run at the moment goes on from its saved state',
    ),
    edits: [['src/features/folds/read-models.ts', 'await spare(expiry, filters, position)\n', '']],
  },
  {
    name: 'a subscription says that it has passed events which it has yet to hand out',
    ...typescript('store/subscribing', 'its place is after the last event that was handed out'),
    edits: [
      [
        'src/log/subscribe/subscription.ts',
        '(this.#last()?.position ?? position)',
        'this.#batch.upTo',
      ],
    ],
  },
  {
    name: 'an append that blocks the thread wakes no subscription',
    ...typescript('store/subscribing', 'it is woken by an append that blocks the thread'),
    edits: [
      [
        'src/log/append/append-queue.ts',
        'this.#wakeUps?.notify(false)\n    checkRecordedTime',
        'checkRecordedTime',
      ],
    ],
  },
  {
    name: 'an import rounds numbers',
    ...typescript('store/transfer', 'a number keeps all its digits'),
    edits: [
      ['src/features/transfer/ndjson.ts', 'payload : new JsonText(json)', 'payload : payload'],
    ],
  },
  {
    name: 'an import stores an event twice that stands twice in its file',
    ...typescript('store/import-files', 'stores an id once, also if it comes twice in a file'),
    edits: [['src/features/transfer/importer.ts', 'this.#ids.get(key)', "this.#ids.get('')"]],
  },
]
