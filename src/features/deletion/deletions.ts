// The list of deletions.

import { readUuid } from '../../log/codec/uuid.js'
import type { StoreContext } from '../../log/context.js'
import { type Decoded, listHeader } from '../../log/read/batch.js'
import { PlainReading } from '../../log/read/reading.js'
import { deletionsSpec } from '../../log/read/spec.js'
import { DELETION_KIND, DELETION_ROW, LIST } from '../../native/layouts.js'
import type { Deletion, Reading } from '../../types/index.js'
import { addAuthors } from './authors.js'

const KINDS = Object.keys(DELETION_KIND) as (keyof typeof DELETION_KIND)[]

export function deletionReading(open: StoreContext): Reading<Deletion> {
  const { session } = open
  session.refuseIfClosed()
  const request = {
    session,
    limit: undefined,
    signal: undefined,
    spec: deletionsSpec,
    decode: decodeDeletions,
    prepare: (deletions: readonly Deletion[]) => addAuthors(open, deletions),
  }
  return new PlainReading(request, () => ({ of: 'deletions' }))
}

function decodeDeletions(bytes: Uint8Array): Decoded<Deletion> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const deletion = (index: number): Deletion => {
    const at = LIST.bytes + index * DELETION_ROW.bytes
    const kind = view.getFloat64(at + DELETION_ROW.kind, true)
    return {
      id: readUuid(bytes, at + DELETION_ROW.id),
      kind: KINDS.find((name) => DELETION_KIND[name] === kind) ?? 'delete',
      events: view.getFloat64(at + DELETION_ROW.events, true),
      entities: view.getFloat64(at + DELETION_ROW.entities, true),
      at: new Date(Math.floor(view.getFloat64(at + DELETION_ROW.recordedUs, true) / 1000)),
      compacted: view.getFloat64(at + DELETION_ROW.compacted, true) !== 0,
    }
  }
  return {
    ...listHeader(view),
    items: (from, to) => Array.from({ length: to - from }, (_, nth) => deletion(from + nth)),
  }
}
