// store.consumers: looks at consumers and changes them, whether they run or not, and wherever.

import { consumerName } from '../arguments/consumer.js'
import { boolean, readFields } from '../arguments/options.js'
import { startOf } from '../arguments/subscription.js'
import { wellFormed } from '../arguments/text.js'
import { consumerRunning, invalidArgument } from '../engine/errors.js'
import type { OpenStore } from '../lifecycle/parts.js'
import { pid } from '../platform.js'
import { Listing } from '../read/listing.js'
import type { Consumers } from '../types.js'
import type { Writer } from '../writer/writer.js'
import {
  DELETE_CONSUMER,
  GET_CONSUMER,
  LIST_PARKED,
  RESET_CONSUMER,
  RETRY_PARKED,
  SKIP_PARKED,
} from './calls.js'
import { listAllRecords } from './records.js'

export function consumersOf(open: OpenStore): Consumers {
  const { session, state, order, ownConsumers } = open
  const writer = (): Writer => {
    session.refuseIfClosed()
    return open.writer
  }
  const stopped = (name: string): string => {
    if (ownConsumers.has(name)) throw consumerRunning(name, pid, 'here')
    return name
  }
  return {
    list: () =>
      new Listing('consumers', async function* () {
        for await (const page of listAllRecords(state)) {
          const infos = await Promise.all(page.map(([name]) => writer().call(GET_CONSUMER, name)))
          yield infos.filter((info) => info !== undefined)
        }
      }),
    get: async (name) => writer().call(GET_CONSUMER, consumerName(name)),
    parked(given) {
      const name = consumerName(given)
      return new Listing(`what '${name}' has parked`, async function* () {
        yield await writer().call(LIST_PARKED, name)
      })
    },
    async retry(given, key) {
      const parked = {
        name: consumerName(given),
        key: key === undefined ? undefined : wellFormed(key, 'key'),
      }
      return order.runBeside(parked.name, () => writer().call(RETRY_PARKED, parked))
    },
    async skip(given, key) {
      const parked = { name: consumerName(given), key: wellFormed(key, 'key') }
      return order.runBeside(parked.name, () => writer().call(SKIP_PARKED, parked))
    },
    async reset(given, options) {
      const name = consumerName(given)
      const { from, again = false } = readFields(options, 'options', ['from', 'again'])
      if (from === undefined) {
        throw invalidArgument('options.from', "is missing: 'start', 'now' or a position")
      }
      const isAgain = boolean(again, 'options.again')
      const start = startOf({ from })
      const reset = { name: stopped(name), isAgain, since: crypto.randomUUID() }
      return order.run(
        async (slot) =>
          writer().call(RESET_CONSUMER, {
            ...reset,
            start: start === 'now' ? await slot.position() : start,
          }),
        { subject: name },
      )
    },
    async delete(given) {
      const name = stopped(consumerName(given))
      return order.run(() => writer().call(DELETE_CONSUMER, name), { subject: name })
    },
  }
}
