// Read-ahead, grouped calls and cached positions never show a deleted or redacted event, or an older one as the newest. The
// server and its writer are another process, and this one changes the store as a sharing process and as a client.
// @module-tag slow
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { isLast, readUpTo } from '../../src/core/read/batch.js'
import { decodeEvents } from '../../src/core/read/event.js'
import { selfContainedSource } from '../../src/core/read/source.js'
import { allSpec, continued } from '../../src/core/read/spec.js'
import { NOT_OPEN } from '../../src/remote/rpc/reading-calls.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { TOKENS, tokensFile } from '../server/servers.js'
import { connected, server } from './processes.js'
import { type RawClient, rawClient } from './raw-client.js'

/** Some of them fill a batch. */
const PADDING = 'x'.repeat(100_000)

interface Known {
  readonly position: number
  readonly entity: string
  state: 'stored' | 'redacted' | 'deleted'
}

const seen = (event: RecordedEvent | undefined) =>
  event && { position: event.position, state: event.redacted ? 'redacted' : 'stored' }
const expected = (known: Known | undefined) =>
  known && { position: known.position, state: known.state }

/** A scan that asks for one batch at a time, so all that is read ahead is at the server. */
class Scan {
  static #lastId = 0
  readonly #id = ++Scan.#lastId
  readonly #client: RawClient
  #rest: Uint8Array
  #after: number
  #isOpen = false

  constructor(client: RawClient, from: number) {
    this.#client = client
    this.#rest = new Uint8Array(allSpec({ from }, undefined))
    this.#after = from - 1
  }

  /** Checks the next batch against the store as it is now. Returns whether more follow. */
  async step(known: readonly Known[]): Promise<boolean> {
    let answer = this.#isOpen ? (await this.#client.call('next', this.#id))?.value : NOT_OPEN
    if (answer === NOT_OPEN)
      answer = (await this.#client.call('read', [this.#id, this.#rest]))?.value
    this.#isOpen = true
    const bytes = answer as Uint8Array
    const batch = decodeEvents(bytes, selfContainedSource(undefined))
    const events = batch.items(0, batch.count)
    const upTo = isLast(bytes) ? batch.head : (events.at(-1)?.position as number)
    const due = known.filter(({ position }) => position > this.#after && position <= upTo)
    expect(events.map(seen)).toEqual(due.filter(({ state }) => state !== 'deleted').map(expected))
    if (isLast(bytes)) return false
    this.#after = upTo
    this.#rest = continued(this.#rest, readUpTo(bytes, 'position'))
    return true
  }
}

const entity = fc.nat(5)
const step = fc.record({
  byClient: fc.boolean(),
  change: fc.oneof(
    { weight: 4, arbitrary: fc.record({ append: fc.array(entity, { minLength: 1 }) }) },
    { weight: 2, arbitrary: fc.record({ hide: fc.constantFrom('deleted', 'redacted'), entity }) },
    { weight: 1, arbitrary: fc.record({ deleteNewest: entity }) },
    { weight: 1, arbitrary: fc.constantFrom('compact', 'nothing') },
  ),
})

test(
  'scans, streams and latest() show the store as it is when they ask',
  async () => {
    const folder = temporaryFolder()
    const options = { shared: true, durability: 'none', segmentMaxBytes: 4 << 20 } as const
    const url = `http://127.0.0.1:${(await server({ folder, options }, tokensFile())).port}`
    const sharing = await openStore(folder, options)
    const client = await connected(url, { token: TOKENS.admin })
    const raw = await rawClient(url, TOKENS.admin)
    await raw.handshake()

    const property = fc.property(fc.array(step, { minLength: 8 }), async (steps) => {
      const from = (await client.head()) + 1
      const names = [0, 1, 2, 3, 4, 5].map((nth) => `${from}:${nth}`)
      const known: Known[] = []
      const visible = (name: string) =>
        known.filter(({ entity, state }) => entity === name && state !== 'deleted')
      const append = async (store: Store, entities: readonly number[]) => {
        const events = entities.map((nth, index) => ({
          entity: names[nth] as string,
          fact: `fact${known.length + index}`,
          payload: { padding: PADDING },
        }))
        const { position } = await store.append(events)
        for (const [nth, { entity }] of events.entries())
          known.push({ position: position + nth, entity, state: 'stored' })
      }
      await append(
        client,
        [...Array(36).keys()].map((nth) => nth % names.length),
      )
      let scan = new Scan(raw, from)
      for (const { byClient, change } of steps) {
        const store = byClient ? client : sharing
        if (change === 'compact') await store.compact()
        else if (change === 'nothing') await store.sync()
        else if ('append' in change) await append(store, change.append)
        else if ('hide' in change) {
          const name = names[change.entity] as string
          await (change.hide === 'deleted' ? store.delete(name) : store.redact(name))
          for (const one of visible(name)) one.state = change.hide
        } else {
          const newest = visible(names[change.deleteNewest] as string).at(-1)
          if (newest === undefined) continue
          await store.delete({ entity: newest.entity, fact: `fact${newest.position - from}` })
          newest.state = 'deleted'
        }
        if (!(await scan.step(known))) scan = new Scan(raw, from)
        for (const reader of [sharing, client]) {
          const events = await Promise.all(names.map((name) => reader.latest(name)))
          expect(events.map(seen)).toEqual(names.map((name) => expected(visible(name).at(-1))))
          const last = { backwards: true, limit: 2 }
          const ends = await Promise.all(names.map((name) => reader.stream(name, last).toArray()))
          expect(ends.map((end) => end.map(seen))).toEqual(
            names.map((name) => visible(name).slice(-2).reverse().map(expected)),
          )
        }
      }
      for (const name of names) await client.delete(name)
    })
    await fc.assert(property, cases(8))
  },
  120_000 * SCALE,
)
