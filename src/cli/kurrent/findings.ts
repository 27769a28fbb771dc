// Collects the warnings of an import: features of the source that Tetralog lacks, and events that could not be copied
// unchanged.

import { type EventRecord, propertyOf } from '../../kurrent/messages/shared.js'
import { objectIn } from '../../kurrent/metadata.js'
import { baseOf, isMetastream, POLICY_STREAMS } from '../../kurrent/names.js'
import { accessRuleIn } from '../../kurrent/write/acls.js'
import { NO_BYTES } from '../../server/grpc/protobuf.js'
import { grouped } from '../terminal.js'

const MAX_NAMED = 20

const FINDINGS = {
  groups: 'Persistent subscriptions are not copied, so create them again',
  unlisted: 'Persistent subscriptions are not copied, and could not be listed',
  projections: 'Projections do not run in Tetralog, so replace them',
  connectors: 'Connectors do not run in Tetralog, so replace them',
  categories:
    'A category ends at the first dash in Tetralog, so use filters by prefix where the source ends it elsewhere',
  settings: 'Default ACLs and policies are not enforced, so use limited tokens instead of',
  acls: '$acl is not enforced, so use limited tokens for',
  ids: 'Events with the id of an earlier one in their stream have new ids',
  renamed: 'Stream names and event types that Tetralog does not allow are replaced',
  recovered: "Events that the source's $all lacks were copied from their streams",
  duplicates:
    'Events are left out because their revision is taken, and their stream at the source does not show them',
  refused: 'Events that the store refuses are left out',
  ignored: 'Metadata is malformed, and has no effect, for',
  truncated: '$tb is above the end of the stream and hides its next events, so check it for',
  unreadable: 'Streams that the source does not let this user read are unchecked',
  busy: 'Streams that kept changing are unchecked, so run this again when their writers have stopped',
}

type Kind = keyof typeof FINDINGS

/** Each of these is an event that is missing from the copy, so all are named. */
const LOSSES: readonly Kind[] = ['duplicates', 'refused']
const ACCESS_RULES: readonly Kind[] = ['settings', 'acls']
const CATEGORY_PROJECTIONS = ['$by_category', '$stream_by_category']

function listOf(names: readonly string[], limit: number): string {
  const more = names.length > limit ? `, and ${grouped(names.length - limit)} more` : ''
  return names.slice(0, limit).join(', ') + more
}

export class ImportFindings {
  readonly #names = new Map<Kind, Set<string>>()

  add(kind: Kind, name: string): void {
    this.#names.getOrInsertComputed(kind, () => new Set()).add(name)
  }

  /** Looks for unsupported settings in an event of the source's $all. A later event may revoke an earlier setting. */
  inspect(record: EventRecord): void {
    const { stream = '', data = NO_BYTES } = record
    if (!stream.startsWith('$')) return
    const set = (kind: Kind, name: string, isFound: boolean): void =>
      isFound ? this.add(kind, name) : void this.#names.get(kind)?.delete(name)
    const [, projection] = /^\$projections-(.+)/s.exec(stream) ?? []
    const [, connector] = /^\$connectors\/([^/]+)$/.exec(stream) ?? []
    if (projection !== undefined && propertyOf(record, 'type') === '$ProjectionUpdated') {
      const { query = 'first\n-', enabled, deleted } = objectIn(data)
      const isUsed = projection === '$by_correlation_id' ? enabled : !projection.startsWith('$')
      if (CATEGORY_PROJECTIONS.includes(projection))
        set('categories', projection, !/^\s*first\s*\n-\s*$/i.test(String(query)))
      else set('projections', projection, isUsed === true && deleted !== true)
    } else if (connector !== undefined)
      set('connectors', connector, !propertyOf(record, 'type')?.endsWith('deleted'))
    else if (stream === '$settings' || POLICY_STREAMS.includes(stream))
      set('settings', stream, accessRuleIn(stream, data) !== undefined)
    else if (isMetastream(stream) && (!baseOf(stream).startsWith('$') || stream === '$$$all'))
      set('acls', baseOf(stream), accessRuleIn(stream, data) !== undefined)
  }

  /** Throws if the inspected events leave an access rule in force. */
  refuseAccessRules(): void {
    const names = ACCESS_RULES.flatMap((kind) => [...(this.#names.get(kind) ?? [])])
    if (names.length === 0) return
    throw new Error(
      `the source has access rules, which Tetralog does not enforce, so any token for the whole store could read the streams that they close: ${listOf(names, MAX_NAMED)}. Add --ignore-acls to copy them anyway, and give callers limited tokens`,
    )
  }

  /** Returns a sentence for each kind that was found since the last call. */
  take(): string[] {
    const sentences = [...this.#names]
      .filter(([, names]) => names.size > 0)
      .map(([kind, names]) => {
        const limit = LOSSES.includes(kind) ? names.size : MAX_NAMED
        return `${FINDINGS[kind]}: ${listOf([...names], limit)}`
      })
    this.#names.clear()
    return sentences
  }
}
