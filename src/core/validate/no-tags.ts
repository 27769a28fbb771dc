// The error for an empty list of required tags. Matching nothing would turn a condition off, and matching everything would
// widen a deletion.
import { invalidArgument } from '../errors/coded-error.js'

export const noTags = (argument: string): Error =>
  invalidArgument(
    argument,
    'is empty, which could mean all events or none: leave it out for all, as in { fact, ...(tags.length > 0 && { tags: { all: tags } }) }',
  )
