// Lists the parts that attach to the core of every store.

import { BUCKET } from '../bucket/part.js'
import { CLUSTER } from '../cluster/part.js'
import { CONSUMERS } from '../consumers/part.js'
import { CORE } from '../core/calls/handlers.js'
import type { CallHandler, LimitedToken, Part } from '../core/part.js'
import { DELETION } from '../deletion/part.js'
import { FOLDS } from '../folds/part.js'
import { INDEXES } from '../indexes/part.js'
import { INTEGRITY } from '../integrity/part.js'
import { PERSONAL } from '../personal/part.js'
import { PROBLEMS } from '../problems/part.js'
import { deduplicated } from '../remote/deduplication.js'
import { REMOTE } from '../remote/part.js'
import { SCHEMAS } from '../schemas/part.js'
import { SQL_PROJECTIONS } from '../sql/projection/part.js'
import { STATS } from '../stats/part.js'

/** Parts close in this order. A node's last writes must still reach its bucket. */
export const PARTS: readonly Part[] = [
  CORE,
  STATS,
  INTEGRITY,
  FOLDS,
  CONSUMERS,
  SQL_PROJECTIONS,
  DELETION,
  INDEXES,
  PERSONAL,
  SCHEMAS,
  PROBLEMS,
  CLUSTER,
  BUCKET,
  REMOTE,
]

/** Every call that a writer accepts, by name. Shared and connected stores send the same calls over RPC. */
export const WRITER_CALLS: ReadonlyMap<string, CallHandler> = new Map(
  PARTS.flatMap(({ handlers = [] }) => handlers).map((handler) => [
    handler.declared.name,
    'runOnce' in handler ? deduplicated(handler) : handler,
  ]),
)

/** Every call that a limited token may make, by its declaration. */
export const LIMITED_CALLS: ReadonlyMap<object, CallHandler<LimitedToken>> = new Map(
  PARTS.flatMap(({ limitedHandlers = [] }) => limitedHandlers).map((handler) => [
    handler.declared,
    handler,
  ]),
)
