import type { WriterContext } from '../core/context.js'
import type { ConsumerOwners } from './ownership/owners.js'
import type { PullConsumerRegistry } from './pull/pull-consumers.js'

/** What the handlers of consumer calls need. */
export interface ConsumerContext extends WriterContext {
  readonly owners: ConsumerOwners
  readonly pullConsumers: PullConsumerRegistry
}
