// store.consumers: inspects and changes consumers, running or not, in any process.

import { consumerRunning, invalidArgument } from '../../base/errors.js'
import { pid } from '../../base/platform.js'
import { boolean, readFields } from '../../base/validate/options.js'
import { wellFormed } from '../../base/validate/text.js'
import type { StoreContext } from '../../log/context.js'
import { Listing } from '../../log/read/listing.js'
import { startOf } from '../../log/subscribe/options.js'
import type { Writer } from '../../log/writer.js'
import type { Consumers } from '../../types/index.js'
import {
  DELETE_CONSUMER,
  GET_CONSUMER,
  LIST_PARKED,
  RESET_CONSUMER,
  RETRY_PARKED,
  SKIP_PARKED,
} from './calls.js'
import { consumerName } from './options.js'
import { createConsumer, receiveEvents, settleEvents } from './pull/client.js'
import { listAllRecords } from './records.js'

export function consumersOf(open: StoreContext): Consumers {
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
    create: async (name, match, options) => createConsumer(open, name, match, options),
    receive: async (name, options) => receiveEvents(open, name, options),
    settle: async (name, settlement) => settleEvents(open, name, settlement),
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
