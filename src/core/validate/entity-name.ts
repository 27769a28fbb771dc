// Validates entity names that are taken literally, never as a pattern.
import { invalidArgument, wrapThrown } from '../errors/errors.js'
import { withinLimit } from '../limits.js'
import { endsInStar, quoted } from './no-pattern.js'
import { wellFormed } from './text.js'

const entities = (prefix: string): string =>
  `store.entities(${prefix}) lists the entities with this prefix`

/** For each call that takes a literal name, the way to address all entities with a prefix instead. */
const ADVICE = {
  stream: (prefix: string) =>
    `use store.query({ entity: ${prefix} }) for all entities with this prefix`,
  latest: (prefix: string) =>
    `use store.query({ entity: ${prefix} }).backwards().first() for all entities with this prefix`,
  version: entities,
  snapshots: entities,
  replay: entities,
  verify: () => 'leave it out to verify all',
  expect: (prefix: string) =>
    `use { unless: { match: { entity: ${prefix} } } } if no entity may have this prefix`,
  delete: (prefix: string) =>
    `use store.delete({ entity: ${prefix} }) for all entities with this prefix`,
  redact: (prefix: string) =>
    `use store.redact({ entity: ${prefix} }) for all entities with this prefix`,
  load: (prefix: string) =>
    `use store.load(fold, [{ entity: ${prefix} }]) for one state of all entities with this prefix`,
  execute: (prefix: string) =>
    `use store.execute(fold, [{ entity: ${prefix} }], decide) to decide on all entities with this prefix`,
} as const

/** Validates a name to look up. One that ends in `*` is refused, because no event can have it. */
export function entityName(value: unknown, call: keyof typeof ADVICE, argument = 'entity'): string {
  const name = wellFormed(value, argument)
  if (!endsInStar(name)) return name
  const advice = ADVICE[call](`{ prefix: ${quoted(name.slice(0, -1))} }`)
  throw invalidArgument(argument, `is a name, and no entity ends in '*': ${advice}`)
}

/** Validates one name or a list of names. A list is copied. */
export function entityNames(value: unknown, call: keyof typeof ADVICE): string | string[] {
  if (typeof value === 'string') return entityName(value, call)
  try {
    if (!Array.isArray(value)) return entityName(value, call)
    const names: string[] = []
    for (const one of withinLimit(value, 'entities')) {
      const isPlain = typeof one === 'string' && one.isWellFormed() && !one.endsWith('*')
      names.push(isPlain ? one : entityName(one, call, `entities[${names.length}]`))
    }
    return names
  } catch (error) {
    throw wrapThrown('entities', error)
  }
}
