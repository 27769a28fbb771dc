// `store.consumers`: inspects and changes consumers from any process, whether they are running or not. The methods
// validate their arguments and call the writer, where `managing.ts` does the work.

import { consumerRunning, invalidArgument } from '../../base/errors.js'
import { pid, randomUUID } from '../../base/platform.js'
import { boolean, readFields } from '../../base/validate/options.js'
import { wellFormed } from '../../base/validate/text.js'
import type { StoreContext } from '../../log/context.js'
import { Listing } from '../../log/read/listing.js'
import { startOf } from '../../log/subscribe/options.js'
import type { Writer } from '../../log/writer.js'
import type { ConsumerInfo, Consumers } from '../../types/index.js'
import {
  DELETE_CONSUMER,
  FLUSH_CONSUMER,
  GET_CONSUMER,
  GET_CONSUMERS,
  RESET_CONSUMER,
  RETRY_PARKED,
  SKIP_PARKED,
} from './calls.js'
import { withReadableError } from './encrypted-errors.js'
import { consumerName } from './options.js'
import { listParked } from './parked.js'
import { createConsumer, receiveEvents, settleEvents } from './pull/client.js'
import { knownRecord } from './state/records.js'

export function consumersOf(context: StoreContext): Consumers {
  const { session, state, order, ownConsumers } = context
  const writer = (): Writer => {
    session.refuseIfClosed()
    return context.writer
  }
  const stopped = (name: string): string => {
    if (ownConsumers.has(name)) throw consumerRunning(name, pid, 'here')
    return name
  }
  const readable = <T extends Pick<ConsumerInfo, 'error'>>(saved: T): Promise<T> =>
    withReadableError(session.keys, saved)
  return {
    create: async (name, match, options) => createConsumer(context, name, match, options),
    receive: async (name, options) => receiveEvents(context, name, options),
    settle: async (name: string, settlement: unknown) =>
      settleEvents(context, name, settlement) as never,
    list: () =>
      new Listing('consumers', async function* () {
        for await (const page of state.listAll('consumer', '')) {
          const names = page.map(({ name }) => name)
          const infos = await writer().call(GET_CONSUMERS, names)
          yield Promise.all(infos.filter((info) => info !== undefined).map(readable))
        }
      }),
    async get(name) {
      const info = await writer().call(GET_CONSUMER, consumerName(name))
      return info && readable(info)
    },
    parked(given) {
      const name = consumerName(given)
      return new Listing(`what '${name}' has parked`, async function* () {
        await writer().call(FLUSH_CONSUMER, name)
        for await (const page of listParked(context, name, await knownRecord(state, name)))
          yield Promise.all(page.map(readable))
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
      const {
        from,
        again = false,
        discard = false,
      } = readFields(options, 'options', ['from', 'again', 'discard'])
      if (from === undefined) {
        throw invalidArgument('options.from', "is missing: 'start', 'now' or a position")
      }
      const isAgain = boolean(again, 'options.again')
      const discards = boolean(discard, 'options.discard')
      const start = startOf({ from })
      const reset = { name: stopped(name), isAgain, discards, since: randomUUID() }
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
