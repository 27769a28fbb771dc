// The marks that are committed with a projection's checkpoint. The checkpoint says which events the tables have, and the
// marks say which deletions and erasures they reflect. They share a column of 36 characters with the projection's id.

import { digestOf } from '../statements/target.js'

/**
 * Why the tables differ from the log until they are rebuilt: they have kept the rows of a deletion or an erasure, or a
 * statement came too late for its transaction.
 */
export type Staleness = 'deletion' | 'erasure' | 'statement'

/** A point in a history. After a restore, the same number may be reached again, but with another digest. */
export interface Mark {
  readonly at: number
  readonly digest: string
}

export interface Marks {
  /** The store's deletion epoch. */
  readonly deletions: Mark
  /** The position of an erasure in the vault. Undefined as long as no process with keys has written to the tables. */
  readonly erasures: Mark | undefined
  readonly stale: Staleness | undefined
  /** Changes with every replay. A replay leaves the checkpoint as it is, and must still make a competing one fail. */
  readonly turn: number
}

const TURNS = 36 ** 2
const NO_DIGEST = '___'
const STALENESS = [undefined, 'deletion', 'erasure', 'statement'] as const
const ENCODED = /^(\w+)\.(\w+)\.(\w{3})(\w{3})(\w{2})([0-3])$/

export const markOf = (at: number, identity: string | number): Mark => ({
  at,
  digest: (Number.parseInt(digestOf(String(identity)), 16) % 36 ** 3).toString(36).padStart(3, '0'),
})

export const NO_DELETIONS: Mark = markOf(0, 0)
export const NO_ERASURES: Mark = markOf(-1, '')

/** Whether an earlier release has built the tables, and they have not been compared with the deletions since. */
export const isFromBeforeMarks = ({ deletions }: Marks): boolean => deletions.digest === NO_DIGEST

export function encodeMarks({ deletions, erasures, stale, turn }: Marks): string {
  const digests = deletions.digest + (erasures?.digest ?? NO_DIGEST)
  const flags = (turn % TURNS).toString(36).padStart(2, '0') + STALENESS.indexOf(stale)
  return `${deletions.at.toString(36)}.${((erasures?.at ?? -1) + 1).toString(36)}.${digests}${flags}`
}

/** Releases up to 0.4.0 wrote no marks, so their tables are not known to reflect any deletion or erasure. */
export function decodeMarks(text: string): Marks {
  const [, epoch, position = '', ofEpoch = '', ofErasure = '', turn = '', stale] =
    ENCODED.exec(text) ?? []
  if (epoch === undefined)
    return {
      deletions: { at: 0, digest: NO_DIGEST },
      erasures: NO_ERASURES,
      stale: undefined,
      turn: 0,
    }
  return {
    deletions: { at: Number.parseInt(epoch, 36), digest: ofEpoch },
    erasures:
      ofErasure === NO_DIGEST
        ? undefined
        : { at: Number.parseInt(position, 36) - 1, digest: ofErasure },
    stale: STALENESS[Number(stale)],
    turn: Number.parseInt(turn, 36),
  }
}
