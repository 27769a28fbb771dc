// The time from an append until all readers of its event have parsed it.
import { EventEmitter } from 'node:events'
import type { Store } from 'tetralog'
import { formatWhole } from '../../format.js'
import { control, type Open, ours, type Row, rival } from '../row.js'
import { concurrent } from '../scale.js'
import type { Setting } from '../setting.js'
import { added, type ShopEvent } from '../shop.js'
import { Countdown, latencyOf, times } from '../timing.js'

type OnPayload = (payload: unknown) => void

/** Starts a reader for each entry of `entities`, and returns a function that appends. */
type Readers = (
  setting: Setting,
  entities: readonly string[],
  onPayload: OnPayload,
) => Promise<(event: ShopEvent) => Promise<unknown>>

const embedded: Open<Store> = (setting) => setting.store()
const connected: Open<Store> = (setting) => setting.connected()

const subscribing =
  (open: Open<Store>): Readers =>
  async (setting, entities, onPayload) => {
    const store = await open(setting)
    const all = entities.map((entity) => store.subscribe({ entity }, { from: 'now' }))
    const reading = all.map(async (events) => {
      for await (const { payload } of events) onPayload(payload)
    })
    setting.later(() => Promise.all([...all.map((events) => events.close()), ...reading]))
    await Promise.all(all.map((events) => events.caughtUp))
    return (event) => store.append(event)
  }

/** Each listener parses its own copy, as each subscription does. */
function emitterFor(entities: readonly string[], onPayload: OnPayload): EventEmitter {
  const emitter = new EventEmitter().setMaxListeners(0)
  for (const entity of entities)
    emitter.on(entity, (text) => queueMicrotask(() => onPayload(JSON.parse(text))))
  return emitter
}

const emitting: Readers = async (setting, entities, onPayload) => {
  const [store, emitter] = [await setting.store(), emitterFor(entities, onPayload)]
  return async (event) => {
    await store.append(event)
    emitter.emit(event.entity, JSON.stringify(event.payload))
  }
}

/** One subscription for all readers, which must have the same entity. */
const passingOn =
  (open: Open<Store>): Readers =>
  (setting, entities, onPayload) => {
    const [entity = ''] = entities
    const emitter = emitterFor(entities, onPayload)
    const emit = (payload: unknown) => emitter.emit(entity, JSON.stringify(payload))
    return subscribing(open)(setting, [entity], emit)
  }

/** One subscribed connection for the process, as is usual with Redis. The event is also stored in a stream. */
const publishing: Readers = async (setting, entities, onPayload) => {
  const [writer, reader] = [setting.redis(), setting.redis()]
  const emitter = emitterFor(entities, onPayload)
  reader.on('message', (entity, text) => emitter.emit(entity, text))
  await reader.subscribe(...new Set(entities))
  return ({ entity, payload }) => {
    const text = JSON.stringify(payload)
    const store = ['xadd', entity, '*', 'payload', text]
    return writer.multi([store, ['publish', entity, text]]).exec()
  }
}

function rowsFor(readers: number, haveOneEntity: boolean): Row[] {
  const count = concurrent(readers)
  const timed =
    (start: Readers): Open =>
    async (setting) => {
      const entityOf = (nth: number) => `${setting.id}:${haveOneEntity ? 0 : nth % count}`
      const arrivals = new Countdown()
      const append = await start(setting, times(count, entityOf), arrivals.tick)
      let n = 0
      return latencyOf(() =>
        Promise.all([arrivals.expect(haveOneEntity ? count : 1), append(added(entityOf(n), n++))]),
      )
    }
  const canPassOn = haveOneEntity && readers > 1
  const who = `${haveOneEntity ? '' : '1 of '}${formatWhole(readers)} reading`
  return [
    {
      name: `subscribe, embedded, ${who}`,
      unit: 'ms',
      sides: [
        ours(timed(subscribing(embedded))),
        control('append and emit', timed(emitting)),
        ...(canPassOn ? [control('one subscription', timed(passingOn(embedded)))] : []),
      ],
    },
    {
      name: `subscribe, connected, ${who}`,
      unit: 'ms',
      sides: [
        ours(timed(subscribing(connected)), 'tetralog'),
        rival('Redis', timed(publishing), 'redis'),
        ...(canPassOn
          ? [control('one subscription', timed(passingOn(connected)), 'tetralog')]
          : []),
      ],
    },
  ]
}

export const subscriptionRows = (): Row[] => [
  ...[1, 100, 1000].flatMap((readers) => rowsFor(readers, true)),
  ...rowsFor(1000, false),
]
