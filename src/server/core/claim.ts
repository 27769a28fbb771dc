// Reads the claim `tetralog` of a signed token, which grants a permission for certain events, or for all.
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { parseJson } from '../../core/loop/platform.js'
import { PERMISSIONS, type Permission } from '../../core/permissions.js'
import { checkPatterns, checkScopePatterns } from '../../core/read/filter.js'
import { boolean, oneOf, readFields } from '../../core/validate/options.js'
import { Restriction } from './restriction.js'

export interface Claim {
  readonly right: Permission
  readonly restriction?: Restriction | undefined
}

/** The name of the claim, unless `--jwt-claim` sets another one for an identity provider. */
export const CLAIM = 'tetralog'

type Claims = Readonly<Record<string, unknown>>

/** Returns the claim of a token that must have it. */
export function requiredClaimIn(payload: Claims, name = CLAIM): Claim {
  const value = memberAt(payload, name)
  if (value !== undefined) return checkClaim(unwrapped(value), name)
  const misplaced = misplacedIn(payload, name)
  throw new Error(`it lacks the claim "${name}"${misplaced ? `, but has "${misplaced}"` : ''}`)
}

/**
 * Returns the claim of a token that is signed with the shared secret. One without the claim gets `defaultRight` for the whole
 * store, unless it seems to have the claim in the wrong place. A misplaced claim is not used, because users may be able to edit
 * that part of their tokens.
 */
export function claimIn(
  payload: Claims,
  defaultRight: Permission | undefined,
  ofProvider = CLAIM,
): Claim {
  if (payload[CLAIM] !== undefined) return requiredClaimIn(payload)
  const misplaced = misplacedIn(payload, ofProvider)
  if (misplaced !== undefined) {
    throw invalidArgument(
      misplaced,
      'is not a known claim: write tetralog: { right, entity, scope }, or name its claim with --jwt-claim',
    )
  }
  if (defaultRight !== undefined) return { right: defaultRight }
  throw new Error(
    `it lacks the claim "${CLAIM}": add ${CLAIM}: { right, entity }, or admit EventfoldDB's tokens with jwt.defaultRight: 'append' (--jwt-default-right)`,
  )
}

/**
 * Decodes a claim that is wrapped in a string or a list of one item, because some providers can add nothing else to a token.
 */
function unwrapped(value: unknown): unknown {
  const only = Array.isArray(value) && value.length === 1 ? value[0] : value
  try {
    return typeof only === 'string' && /^\s*\{/.test(only) ? parseJson(only) : only
  } catch {
    return only
  }
}

/** A dot in the path may lead into an object, or belong to a name like `https://example.com/tetralog`. */
function memberAt(value: unknown, path: string): unknown {
  if (!isRecord(value)) return undefined
  const members = value as Claims
  if (Object.hasOwn(members, path)) return members[path]
  const outer = Object.keys(members).find((name) => path.startsWith(`${name}.`))
  return outer && memberAt(unwrapped(members[outer]), path.slice(outer.length + 1))
}

/** Returns the path of something that looks like the claim or like a part of it. */
function misplacedIn(payload: Claims, wanted: string): string | undefined {
  const search = (given: unknown, path: string): string | undefined => {
    const value = unwrapped(given)
    if (typeof value !== 'object' || value === null) return undefined
    for (const [name, member] of Object.entries(value)) {
      const isPart =
        path === ''
          ? /^(?:right|entity)$/i.test(name)
          : name === 'right' && PERMISSIONS.includes(member)
      const here = path + name
      const isSuspect = isPart || /tetralog/i.test(name) || here === wanted
      const found = isSuspect ? here : search(member, `${here}.`)
      if (found !== undefined) return found
    }
    return undefined
  }
  return search(payload, '')
}

/** Unknown members and null are refused, because a limit that is lost would widen the token. */
export function checkClaim(value: unknown, name = CLAIM): Claim {
  for (const [member, limit] of isRecord(value) ? Object.entries(value) : []) {
    if (limit === null)
      throw invalidArgument(`${name}.${member}`, 'is null: its issuer must fill in the value')
  }
  const { entity, scope, ...given } = readFields(value, name, ['right', 'entity', 'scope', 'all'])
  const right = oneOf(given.right, `${name}.right`, PERMISSIONS)
  const all = boolean(given.all ?? false, `${name}.all`)
  if (entity === undefined && scope === undefined) {
    if (all) return { right }
    // JSON drops a pattern that is undefined, so its absence cannot mean the whole store.
    throw invalidArgument(
      name,
      `has no pattern: set entity or scope, or write { right: '${right}', all: true } for the whole store`,
    )
  }
  if (all) throw invalidArgument(`${name}.all`, 'cannot be combined with a pattern: leave one out')
  if (right === 'admin')
    throw invalidArgument(`${name}.right`, "must be 'read' or 'append' in a limited token")
  if (right === 'append' && entity === undefined) {
    throw invalidArgument(
      `${name}.entity`,
      "is needed to append: with a scope alone, the token could write into another tenant's stream",
    )
  }
  for (const [member, patterns] of Object.entries({ entity, scope }))
    if ([patterns].flat().some((one) => isRecord(one) && (one as Claims).prefix === ''))
      throw invalidArgument(
        `${name}.${member}`,
        "has an empty prefix, which would match every tenant: its issuer must fill in the value, or write '*'",
      )
  const restriction = new Restriction({
    ...(entity !== undefined && { entity: checkPatterns(entity, `${name}.entity`) }),
    ...(scope !== undefined && { scope: checkScopePatterns(scope, `${name}.scope`) }),
  })
  return { right, restriction }
}
