// Provides the values of a store's properties, such as `id` and `damage`.

import type { Damage, Recovery } from '../types/index.js'
import { toDamage } from './errors/errors.js'
import { dateNow, parseJson, stringifyJson } from './loop/platform.js'
import type { Session } from './read/session.js'

export interface Info {
  readonly id: string
  readonly readOnly: boolean
  /** Whether the store is a cluster node, which writes through a journal. */
  readonly isNode: boolean
  readonly damage: readonly Damage[]
  readonly recovery: Recovery
}

/** The part of the info that only the writer knows. */
export type WriterInfo = Pick<Info, 'readOnly' | 'isNode' | 'recovery'>

export class StoreInfo {
  /** When this store was opened, in milliseconds since 1970. */
  readonly openedAt = dateNow()
  readonly #session: Session
  readonly #ofWriter: (() => WriterInfo) | undefined
  #text = ''
  #info!: Info
  #state = -1
  /** Caches the JSON of the local info merged with the writer's. */
  #joined: { readonly own: Info; readonly ofWriter: WriterInfo; readonly text: string } | undefined

  /** Pass `ofWriter` if this engine is only a reader, and another one writes the store. */
  constructor(session: Session, ofWriter?: () => WriterInfo) {
    this.#session = session
    this.#ofWriter = ofWriter
    this.refresh()
  }

  get id(): string {
    return this.#info.id
  }

  get recovery(): Recovery {
    return this.#ofWriter?.().recovery ?? this.#info.recovery
  }

  get isNode(): boolean {
    return this.#ofWriter?.().isNode ?? this.#info.isNode
  }

  get readOnly(): boolean {
    return this.#ofWriter?.().readOnly ?? this.refresh().readOnly
  }

  get damage(): readonly Damage[] {
    return this.refresh().damage
  }

  /** The whole info as JSON, for clients. */
  get text(): string {
    const own = this.refresh()
    const ofWriter = this.#ofWriter?.()
    if (ofWriter === undefined) return this.#text
    const last = this.#joined
    const isSame =
      last?.own === own &&
      last.ofWriter.readOnly === ofWriter.readOnly &&
      last.ofWriter.isNode === ofWriter.isNode &&
      last.ofWriter.recovery === ofWriter.recovery
    if (isSame) return last.text
    this.#joined = { own, ofWriter, text: stringifyJson({ ...own, ...ofWriter }) }
    return this.#joined.text
  }

  /** Fetches the current info from the engine. After close(), it returns the last one. */
  refresh(): Info {
    if (this.#session.closed) return this.#info
    const { native } = this.#session
    const state = native.infoState?.() ?? -1
    if (state >= 0 && state === this.#state) return this.#info
    const text = native.info()
    this.#state = state
    if (text !== this.#text) {
      const { id, readOnly, isNode, damage, recovery } = parseJson(text) as Info
      this.#info = {
        id,
        readOnly,
        isNode,
        damage: Object.freeze(damage.map(toDamage)),
        recovery: Object.freeze(recovery),
      }
      this.#text = text
    }
    return this.#info
  }
}
