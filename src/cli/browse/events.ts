// The list view of events that match a filter, including new ones.
import type { Store } from '../../store.js'
import type { Filter, RecordedEvent } from '../../types/index.js'
import { parseCommandLine } from '../arguments.js'
import { command } from '../command.js'
import { EVENT_HEADINGS, rowOf } from '../events.js'
import { FILTERS, filterOf } from '../filters.js'
import { Detail } from './detail.js'
import { List, type ListItem } from './list.js'
import type { BrowserPage } from './view.js'

interface Row extends ListItem {
  readonly position: number
}

/** A stand-in command, with which the filter line is parsed like the options of `tetralog read`. */
const FILTER_LINE = command({
  summary: '',
  usage: '',
  options: FILTERS,
  examples: [],
  run: async () => undefined,
})

export class EventList extends List<Row> implements BrowserPage {
  readonly title: string
  readonly help = 'Enter: the event in full  /: filter, like tetralog read'
  readonly filter: string
  readonly #store: Store
  readonly #match: Filter
  readonly #stop = new AbortController()

  /** `entity` is set if the view shows a single entity. `filter` is the text of the filter line. */
  constructor(store: Store, match: Filter = {}, entity?: string, filter = '') {
    super(EVENT_HEADINGS)
    this.#store = store
    this.#match = match
    this.filter = filter
    const subject = entity === undefined ? 'All events' : `Events of ${entity}`
    this.title = filter === '' ? subject : `${subject}, ${filter}`
  }

  protected async load(
    direction: 'before' | 'after',
    of: Row | undefined,
    limit: number,
  ): Promise<Row[]> {
    let events = this.#store.query(this.#match).limit(limit)
    if (direction === 'before') events = events.backwards()
    if (of !== undefined) events = events.after(of.position)
    const rows: Row[] = []
    for await (const event of events) rows.push({ position: event.position, cells: rowOf(event) })
    return direction === 'before' ? rows.reverse() : rows
  }

  /** Calls back whenever there are new events, until the view is closed. */
  async follow(changed: () => void): Promise<void> {
    const { signal } = this.#stop
    const subscription = this.#store.subscribe(this.#match, { from: 'now', partial: true, signal })
    for await (const _ of subscription.batches()) {
      await this.refresh()
      changed()
    }
  }

  async open(): Promise<BrowserPage | undefined> {
    const event = this.selected && (await this.#store.event(this.selected.position))
    return event && new Detail(event as RecordedEvent)
  }

  async filtered(text: string): Promise<BrowserPage> {
    const { values } = parseCommandLine(FILTER_LINE, text.split(/\s+/).filter(Boolean))
    const { entity } = this.#match
    const match = { ...filterOf(values), ...(entity && { entity }) }
    const [only] = (entity ?? []) as readonly { readonly exact: string }[]
    return new EventList(this.#store, match, only?.exact, text)
  }

  close(): void {
    this.#stop.abort()
  }
}
