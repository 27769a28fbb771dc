// Reads and decodes the list of a store's deletions.

import { DELETION_KIND, DELETION_ROW, LIST } from '../core/addon/layouts.js'
import { readUuid } from '../core/codec/uuid.js'
import type { StoreContext } from '../core/context.js'
import { type DecodedBatch, listHeader } from '../core/read/batch.js'
import { PlainReading } from '../core/read/reading.js'
import type { Session } from '../core/read/session.js'
import { deletionsSpec } from '../core/read/spec.js'
import type { Deletion, Reading } from '../types/index.js'
import { addAuthors } from './authors.js'

const KINDS = Object.keys(DELETION_KIND) as (keyof typeof DELETION_KIND)[]

export function deletionReading(context: StoreContext): Reading<Deletion> {
  const { session } = context
  session.refuseIfClosed()
  const request = {
    session,
    limit: undefined,
    signal: undefined,
    isCurrent: true,
    spec: deletionsSpec,
    decode: (bytes: Uint8Array) => decodeDeletions(bytes),
    prepare: (deletions: readonly Deletion[]) => addAuthors(context, deletions),
  }
  return new PlainReading(request, () => ({ of: 'deletions' }))
}

/** Lists the facts that retention rules have named when they expired events, even if those rules are gone. */
export async function expiredFacts(session: Session): Promise<string[]> {
  const facts = new Set<string>()
  const onRule = (text: string): void => {
    for (const fact of text.split('\0').at(-2)?.split('\x01').slice(1) ?? []) facts.add(fact)
  }
  const request = {
    session,
    limit: undefined,
    signal: undefined,
    spec: deletionsSpec,
    decode: (bytes: Uint8Array) => decodeDeletions(bytes, onRule),
  }
  await new PlainReading(request, () => ({ of: 'deletions' })).toArray()
  return [...facts]
}

const ALL_TAGS = 2 ** 32 - 1

type Extent = Pick<
  Deletion,
  'firstPosition' | 'lastPosition' | 'members' | 'tags' | 'content' | 'rule'
>

/** Receives the whole text of a rule in a tombstone, which docs/format.md describes. */
type RuleListener = (text: string) => void

function decodeDeletions(bytes: Uint8Array, onRule?: RuleListener): DecodedBatch<Deletion> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const header = listHeader(view)
  const extents = new Extents(bytes, LIST.bytes + header.count * DELETION_ROW.bytes)
  const deletions = Array.from({ length: header.count }, (_, index): Deletion => {
    const at = LIST.bytes + index * DELETION_ROW.bytes
    const code = view.getFloat64(at + DELETION_ROW.kind, true)
    const kind = KINDS.find((name) => DELETION_KIND[name] === code) ?? 'delete'
    return {
      id: readUuid(bytes, at + DELETION_ROW.id),
      kind,
      events: view.getFloat64(at + DELETION_ROW.events, true),
      entities: view.getFloat64(at + DELETION_ROW.entities, true),
      at: new Date(Math.floor(view.getFloat64(at + DELETION_ROW.recordedUs, true) / 1000)),
      compacted: view.getFloat64(at + DELETION_ROW.compacted, true) !== 0,
      ...extents.next(kind, onRule),
    }
  })
  return { ...header, items: (from, to) => deletions.slice(from, to) }
}

/** Decodes what each deletion covers, in the format of the engine's `query/deletions.rs`. */
class Extents {
  readonly #bytes: Buffer
  #at: number

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    this.#at = at
  }

  next(kind: Deletion['kind'], onRule: RuleListener | undefined): Extent {
    const firstPosition = this.#take(8).readDoubleLE()
    const lastPosition = this.#take(8).readDoubleLE()
    const tags = this.#count()
    const content = this.#take(1).readUInt8() === 1
    const names = Array.from({ length: this.#count() }, () => this.#take(this.#count()).toString())
    if (kind === 'retention') onRule?.(names.join())
    return {
      ...(firstPosition >= 0 && { firstPosition, lastPosition }),
      // Strip the two parts that the engine appends to a rule's name, each after a NUL.
      ...(kind === 'retention' && { rule: names.join().replace(/\0[^\0]*\0[^\0]*$/, '') }),
      ...(kind === 'redact' && names.length > 0 && { members: names }),
      ...(tags > 0 && { tags: tags === ALL_TAGS ? 'all' : tags }),
      ...(content && { content }),
    }
  }

  #count(): number {
    return this.#take(4).readUInt32LE()
  }

  #take(length: number): Buffer {
    this.#at += length
    return this.#bytes.subarray(this.#at - length, this.#at)
  }
}
