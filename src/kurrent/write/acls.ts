// KurrentDB's access rules are not enforced. Storing one would leave open a stream that its owner takes for closed.
import type { NewEvent } from '../../types/index.js'
import { invalid } from '../errors.js'
import { objectIn } from '../metadata.js'
import { isMetastream, POLICY_STREAMS, quoted } from '../names.js'

function aclMembersOf(stream: string): readonly string[] {
  if (isMetastream(stream)) return ['$acl']
  return stream === '$settings' ? ['$userStreamAcl', '$systemStreamAcl'] : []
}

/** Names the ACL, default ACL or stream policy that an event sets, if any. An empty ACL closes nothing, and does not count. */
export function accessRuleIn(stream: string, data: Uint8Array): string | undefined {
  const isSet = (name: string): boolean => Object.keys(objectIn(data)[name] ?? {}).length > 0
  return POLICY_STREAMS.includes(stream) ? 'a policy' : aclMembersOf(stream).find(isSet)
}

/** Throws for an event that sets an access rule. */
export function refuseAcl({ entity, payload }: NewEvent): void {
  if (entity[0] !== '$') return
  const rule = accessRuleIn(entity, payload as Uint8Array)
  if (rule === undefined) return
  throw invalid(
    `The write to ${quoted(entity)} sets ${rule}, which Tetralog does not enforce: leave it out, and give callers limited tokens, as in 'tetralog token --jwt-secret FILE --entity PATTERN'.`,
  )
}
