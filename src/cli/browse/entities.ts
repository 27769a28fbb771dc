// The list view of a store's entities.
import type { Store } from '../../store.js'
import { EventList } from './events.js'
import { List, type ListItem } from './list.js'
import type { BrowserPage } from './view.js'

interface Entity extends ListItem {
  readonly name: string
}

export class Entities extends List<Entity> implements BrowserPage {
  readonly title: string
  readonly help = 'Enter: its events  a: all events  /: filter by prefix'
  readonly filter: string
  /** Entities are read forwards only. */
  protected override readonly canBeginAtEnd = false
  readonly #store: Store

  constructor(store: Store, prefix = '') {
    super(['entity', 'events', 'newest position'])
    this.#store = store
    this.filter = prefix
    this.title = prefix === '' ? 'Entities' : `Entities that start with ${prefix}`
  }

  protected async load(
    _: 'before' | 'after',
    of: Entity | undefined,
    limit: number,
  ): Promise<Entity[]> {
    const after = of === undefined ? undefined : { after: of.name }
    const found = await this.#store.entities({ prefix: this.filter, limit, ...after }).toArray()
    return found.map(({ entity, events, position }) => ({
      name: entity,
      cells: [entity, events, position],
    }))
  }

  async open(): Promise<BrowserPage | undefined> {
    const { selected } = this
    return (
      selected && new EventList(this.#store, { entity: [{ exact: selected.name }] }, selected.name)
    )
  }

  async filtered(prefix: string): Promise<BrowserPage> {
    return new Entities(this.#store, prefix)
  }

  close(): void {}
}
