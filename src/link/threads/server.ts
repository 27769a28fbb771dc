// The thread of a server.

import { type MessagePort, workerData } from 'node:worker_threads'
import { AppendQueue } from '../../append/append-queue.js'
import { borrow } from '../../cluster/lent-journal.js'
import { attach } from '../../engine/binding.js'
import { closed } from '../../engine/errors.js'
import { TURN, type TurnCall } from '../../folds/calls.js'
import { Turns } from '../../folds/turns.js'
import type { OpenStore } from '../../lifecycle/parts.js'
import { Session } from '../../read/session.js'
import { listen } from '../../server/listen.js'
import { storeOf } from '../../store.js'
import type { Writer } from '../../writer/writer.js'
import { Channel, LOCAL_MAX_BYTES, overPort } from '../channel.js'
import { singleConnection } from '../dialer.js'
import { toData } from '../errors.js'
import { greet } from '../greeting.js'
import { Link } from '../link.js'
import { DEFAULT_IN_FLIGHT_BYTES, linkedParts, linkedWriter } from '../linked-store.js'
import type { Served, ServerNews } from '../serve.js'
import { openShared } from '../shared.js'
import { end, parent, toldToEnd } from './parent.js'

/** The program's thread answers in the end, however busy it is, and no other one can. */
const PROGRAM = singleConnection({
  timeoutMs: Number.POSITIVE_INFINITY,
  isNetwork: false,
  silence: () => toData(closed()),
})

/** Reads and appends through the program's engine. What else changes the store is done by the program's thread. */
async function attachTo(
  key: string,
  path: string | undefined,
  port: MessagePort,
): Promise<OpenStore> {
  const queue = new AppendQueue(Number.NaN, path)
  const greeted = await greet(
    new Channel(overPort(port), LOCAL_MAX_BYTES),
    {},
    new AbortController().signal,
  )
  const native = attach(key, queue.onOutcomes)
  if (greeted === undefined || native === null) throw closed()
  native.close = async () => {
    native.detach()
    return null
  }
  const link = new Link(PROGRAM, greeted)
  const [program, turns] = [linkedWriter(link), new Turns()]
  const writer: Writer = {
    ...program,
    call: (declared, args, call) =>
      // Among nodes the lock is taken through the journal, which the program's thread has.
      declared.name === TURN.name && greeted.welcome.node === undefined
        ? (turns.hold(args as string, call as TurnCall) as never)
        : program.call(declared, args, call),
  }
  return linkedParts(new Session(native, undefined, path), queue, writer, {
    link,
    settings: { maxPayloadBytes: 0, durability: 0 },
    maxInFlightBytes: DEFAULT_IN_FLIGHT_BYTES,
    appendSync: (submission) => native.appendSync(submission, new Uint8Array(0)) as Uint8Array,
  })
}

function open(served: Served): Promise<OpenStore> {
  if (!('shared' in served)) return attachTo(served.key, served.path, served.port)
  const { directory, ...options } = served.shared
  const none = { upcast: undefined, schemas: undefined, signal: undefined, onProgress: undefined }
  return openShared(directory, {
    ...options,
    ...none,
    create: false,
    node: served.node && borrow(served.node),
  })
}

async function run(served: Served): Promise<ServerNews> {
  const store = storeOf(await open(served))
  try {
    const { close, ...listening } = await listen(store, served.settings)
    parent.postMessage({ listening } satisfies ServerNews)
    await toldToEnd
    await close()
    return {}
  } finally {
    await store.close()
  }
}

end(await run(workerData as Served).catch((error: unknown) => ({ error: toData(error) })))
