// Tracks whose personal data a projection's rows may have, because the database can quote any of them in an error.

import { combineUses, type KeyUse } from '../../personal/read/key-use.js'
import type { TargetState } from '../statements/target.js'

const markOf = ({ revision, checkpoint }: TargetState): string => `${revision} ${checkpoint}`

export class RowUse {
  /**
   * The result of `plainAt()` that the previous owner saved. After a crash it is outdated, and so does not match the
   * tables' revision and checkpoint.
   */
  inherited: string | undefined
  #use: KeyUse
  /** The state of the tables that this process last committed. */
  #committed: string | undefined

  at(state: TargetState): KeyUse {
    const isKnown =
      state.checkpoint === '' || [this.#committed, this.inherited].includes(markOf(state))
    // Error messages are encrypted with this key, so an erased key would make all later messages unreadable.
    const isErased = typeof this.#use === 'object' && this.#use.isErased
    return isKnown && !isErased ? this.#use : 'anybody'
  }

  plainAt(state: TargetState): string | undefined {
    return this.at(state) === undefined ? markOf(state) : undefined
  }

  add(use: KeyUse): void {
    this.#use = combineUses(this.#use, use)
  }

  noteCommit(state: TargetState): void {
    this.#committed = markOf(state)
  }
}
