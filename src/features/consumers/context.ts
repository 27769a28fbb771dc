import type { WriterContext } from '../../log/context.js'
import type { ConsumerOwners } from './owners.js'
import type { Dispatchers } from './pull/dispatchers.js'

/** What the handlers of consumer calls need. */
export interface ConsumerContext extends WriterContext {
  readonly owners: ConsumerOwners
  readonly dispatchers: Dispatchers
}
