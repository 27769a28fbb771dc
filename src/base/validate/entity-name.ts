// Validates entity names that are taken literally, never as a pattern.
import { wrapThrown } from '../errors.js'
import { withinLimit } from '../limits.js'
import { warnOfStar } from './no-pattern.js'
import { wellFormed } from './text.js'

const entities = (quoted: string): string =>
  `store.entities({ prefix: ${quoted.replace(/\*(.)$/, '$1')} }) lists the entities with this prefix`

/** For each call that takes a literal name, the way to address all entities with a prefix instead. */
const ADVICE = {
  stream: (quoted: string) =>
    `use store.query({ entity: ${quoted} }) for all entities with this prefix`,
  latest: (quoted: string) =>
    `use store.query({ entity: ${quoted} }).backwards().first() for all entities with this prefix`,
  version: entities,
  snapshots: entities,
  replay: entities,
  verify: () => 'leave it out to verify all',
  expect: (quoted: string) =>
    `use { unless: { match: { entity: ${quoted} } } } if no entity may have this prefix`,
  delete: (quoted: string) =>
    `use store.delete({ entity: ${quoted} }) for all entities with this prefix`,
  redact: (quoted: string) =>
    `use store.redact({ entity: ${quoted} }) for all entities with this prefix`,
  load: (quoted: string) =>
    `use store.load(fold, [{ entity: ${quoted} }]) for one state of all entities with this prefix`,
  execute: (quoted: string) =>
    `use store.execute(fold, [{ entity: ${quoted} }], decide) to decide on all entities with this prefix`,
} as const

/** Validates a name to look up. A name that ends in `*` is accepted with a warning, because no event can have it. */
export function entityName(value: unknown, call: keyof typeof ADVICE, argument = 'entity'): string {
  const name = wellFormed(value, argument)
  warnOfStar(
    name,
    call,
    (quoted) =>
      `No entity ends in '*', so the one called ${quoted} has no events: ${ADVICE[call](quoted)}.`,
  )
  return name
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
