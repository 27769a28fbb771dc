// `store.consumers`: inspects and changes consumers from any process, whether they are running or not. The methods
// validate their arguments and call the writer, where `managing.ts` does the work.

import type { Writer } from '../core/calls/writer.js'
import type { StoreContext } from '../core/context.js'
import { isRecord } from '../core/errors/describe.js'
import { consumerRunning, invalidArgument } from '../core/errors/errors.js'
import { pid, randomUUID } from '../core/loop/platform.js'
import { whenCurrent } from '../core/read/current.js'
import { Listing } from '../core/read/listing.js'
import { startOf } from '../core/subscribe/options.js'
import { boolean, readFields } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import { dataKeys } from '../personal/hook.js'
import type { ConsumerInfo, Consumers, Parked, Unparked } from '../types/index.js'
import {
  ACKNOWLEDGE_MISSED,
  DELETE_CONSUMER,
  FLUSH_CONSUMER,
  GET_CONSUMER,
  GET_CONSUMERS,
  PAUSE_CONSUMER,
  RESET_CONSUMER,
  RETRY_PARKED,
  REVEAL_ERRORS,
  SKIP_PARKED,
} from './calls.js'
import { isImpersonal, withReadableError } from './encrypted-errors.js'
import { seenLoss } from './missed.js'
import { consumerName } from './options.js'
import { ownConsumers } from './own.js'
import { listParked } from './parked.js'
import { parkedEvent, parkedOptions } from './parked-arguments.js'
import { createConsumer, receiveEvents, settleEvents } from './pull/client.js'
import { MAX_NAMES } from './revealing.js'
import { knownRecord } from './state/records.js'

export function consumersOf(context: StoreContext): Consumers {
  const { session, state, order } = context
  const writer = (): Writer => {
    session.refuseIfClosed()
    return context.writer
  }
  const stopped = (name: string): string => {
    if (ownConsumers(context).has(name)) throw consumerRunning(name, pid, 'here')
    return name
  }
  const readable = <T extends Pick<ConsumerInfo, 'error'>>(saved: T): Promise<T> =>
    withReadableError(dataKeys(session), saved)
  const withRevealedErrors = async (name: string, page: Parked[]): Promise<Parked[]> => {
    if (dataKeys(session) !== undefined || !page.some(({ error }) => isImpersonal(error)))
      return page
    const shown: string[] = []
    for (let at = 0; at < page.length; at += MAX_NAMES) {
      const errors = page.slice(at, at + MAX_NAMES).map(({ error }) => error)
      shown.push(...(await writer().call(REVEAL_ERRORS, { name, errors })))
    }
    return page.map((one, nth) => ({ ...one, error: shown[nth] as string }))
  }
  const unparkEvent = async (
    call: typeof SKIP_PARKED,
    given: string,
    event: object,
  ): Promise<Unparked> => {
    const parked = { name: consumerName(given), ...parkedEvent(event) }
    const { running } = await order.runBeside(parked.name, () => writer().call(call, parked))
    return { running }
  }
  const setPaused = async (given: string, isPaused: boolean): Promise<void> => {
    const name = consumerName(given)
    await order.runBeside(name, () => writer().call(PAUSE_CONSUMER, { name, isPaused }))
  }
  return {
    pause: (name) => setPaused(name, true),
    resume: (name) => setPaused(name, false),
    create: async (name, match, options) => createConsumer(context, name, match, options),
    receive: async (name, options) => receiveEvents(context, name, options),
    settle: async (name: string, settlement: unknown) =>
      settleEvents(context, name, settlement) as never,
    list: () =>
      new Listing(session, 'consumers', async function* () {
        for await (const page of state.listAll('consumer', '')) {
          const names = page.map(({ name }) => name)
          const infos = await writer().call(GET_CONSUMERS, names)
          yield Promise.all(infos.filter((info) => info !== undefined).map(readable))
        }
      }),
    async get(name) {
      const checked = consumerName(name)
      const info = await whenCurrent(session, () => writer().call(GET_CONSUMER, checked))
      return info && readable(info)
    },
    parked(given, options) {
      const [name, selection] = [consumerName(given), parkedOptions(options)]
      return new Listing(session, `what '${name}' has parked`, async function* () {
        // Without its journal, a node with local reads lists what was last saved.
        const { node, problem, hasCurrentReads } = session.health
        if (node === undefined || problem === undefined || hasCurrentReads)
          await writer().call(FLUSH_CONSUMER, name)
        const record = await knownRecord(state, name)
        for await (const page of listParked(context, name, record, selection))
          yield Promise.all((await withRevealedErrors(name, page)).map(readable))
      })
    },
    async retry(given: string, which?: unknown) {
      if (isRecord(which)) return unparkEvent(RETRY_PARKED, given, which) as never
      const parked = {
        name: consumerName(given),
        key: which === undefined ? undefined : wellFormed(which, 'key'),
      }
      const { keys } = await order.runBeside(parked.name, () => writer().call(RETRY_PARKED, parked))
      return keys as never
    },
    async skip(given: string, which: unknown) {
      if (isRecord(which)) return unparkEvent(SKIP_PARKED, given, which) as never
      const parked = { name: consumerName(given), key: wellFormed(which, 'key') }
      await order.runBeside(parked.name, () => writer().call(SKIP_PARKED, parked))
      return undefined as never
    },
    async acknowledgeMissed(name, lossMark) {
      const seen = seenLoss(name, lossMark)
      await order.runBeside(seen.name, () => writer().call(ACKNOWLEDGE_MISSED, seen))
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
