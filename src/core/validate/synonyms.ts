// Maps the terms of other event stores, databases and CloudEvents to the names used here.
import { STORE_MEANINGS } from './store-synonyms.js'

const MEANINGS: Readonly<Record<string, string>> = {
  // Fields of events and filters. `type` appears twice, because it may also mean the content type.
  fact: 'type types event events eventtype eventtypes eventname name kind action',
  entity:
    'stream streamid streamname streams aggregate aggregateid subject key topic entityid entities prefix streamprefix',
  scope: 'tenant tenantid namespace context path source category partition',
  clock:
    'time timestamp date when at createdat occurredat occurredon eventtime since until from to before',
  id: 'eventid uuid guid messageid',
  tags: 'tag labels label indexes',
  contentType: 'type mimetype datacontenttype mediatype',
  payload: 'data body content value state eventdata',
  metadata: 'meta headers usermetadata correlationid causationid userid',
  // Conditions of appends.
  expect:
    'version revision expectedversion expectedrevision expectedstate streamstate currentversion ifversion',
  unless: 'condition conditions if precondition preconditions failif appendcondition consistency',
  match: 'filter filters query criteria where failifeventsmatch',
  // Windows of reads.
  backwards: 'reverse reversed backward descending desc direction',
  limit: 'max maxcount count take top first pagesize batchsize size',
  from: 'start startfrom fromposition fromversion fromrevision offset skip position revision since lowerbound begin gte',
  after: 'cursor token checkpoint lasteventid startafter afterposition head position from',
  asOf: 'atposition until upto maxposition upperbound snapshot',
  to: 'until upto end lte max',
  before: 'lt',
  orderBy: 'order sort sortby',
  any: 'or some in oneof anyof',
  all: 'and every allof',
  exact: 'equals literal is eq',
  prefix: 'startswith beginswith like',
  // Options of calls.
  durability: 'sync fsync synchronous flush',
  signal: 'abortsignal abort abortcontroller',
  attempts: 'retries maxretries maxattempts retrycount tries',
  ...STORE_MEANINGS,
}

const KNOWN_WORDS = new Map<string, string[]>()
for (const [word, others] of Object.entries(MEANINGS)) {
  for (const other of others.split(' '))
    KNOWN_WORDS.set(other, [...(KNOWN_WORDS.get(other) ?? []), word])
}

/** Returns the first word in `known` for which `word` is a synonym. */
export function synonym(word: string, known: readonly string[]): string | undefined {
  const plain = word.toLowerCase().replaceAll(/[^a-z]/g, '')
  return KNOWN_WORDS.get(plain)?.find((candidate) => known.includes(candidate))
}
