// Notices two different projections that one program runs with the same checkpoint. Functions can be compared only
// within a process, because their text changes with every bundler and refactoring.
import type { StoreContext } from '../../core/context.js'
import { nameTaken } from './errors.js'
import type { ProjectionDefinition } from './options.js'

const running = new WeakMap<StoreContext, Map<ProjectionDefinition, string>>()

const textOf = ({ reset, applier }: ProjectionDefinition): string => `${reset}\n${applier.given}`

/** Registers a projection under the name of its lease. Throws if a different one has that name and revision. */
export function register(
  context: StoreContext,
  definition: ProjectionDefinition,
  lease: string,
): void {
  const all = running.get(context) ?? new Map<ProjectionDefinition, string>()
  for (const [other, name] of all)
    if (
      name === lease &&
      other.revision === definition.revision &&
      textOf(other) !== textOf(definition)
    )
      throw nameTaken(definition.name, 'functions')
  running.set(context, all.set(definition, lease))
}

export function unregister(context: StoreContext, definition: ProjectionDefinition): void {
  running.get(context)?.delete(definition)
}
