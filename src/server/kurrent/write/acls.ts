// KurrentDB's access rules are not enforced. Storing one would leave open a stream that its owner takes for closed.
import type { NewEvent } from '../../../types/index.js'
import { invalid } from '../errors.js'
import { objectIn } from '../metadata.js'
import { isMetastream, POLICY_STREAMS, quoted } from '../names.js'

function aclMembersOf(stream: string): readonly string[] {
  if (isMetastream(stream)) return ['$acl']
  return stream === '$settings' ? ['$userStreamAcl', '$systemStreamAcl'] : []
}

/** Throws for an event that sets a stream's ACL, a default ACL or a stream policy. An empty ACL closes nothing, and passes. */
export function refuseAcl({ entity, payload }: NewEvent): void {
  if (entity[0] !== '$') return
  const isSet = (name: string): boolean =>
    Object.keys(objectIn(payload as Uint8Array)[name] ?? {}).length > 0
  const rule = POLICY_STREAMS.includes(entity) ? 'a policy' : aclMembersOf(entity).find(isSet)
  if (rule === undefined) return
  throw invalid(
    `The write to ${quoted(entity)} sets ${rule}, which Tetralog does not enforce: leave it out, and give callers limited tokens, as in 'tetralog token --jwt-secret FILE --entity PATTERN'.`,
  )
}
