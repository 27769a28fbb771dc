// The parts of a store whose writer is behind the link.

import { systemTime } from '../base/loop/time.js'
import { parseJson } from '../base/platform.js'
import type { AppendQueue } from '../log/append/append-queue.js'
import { CATCH_UP } from '../log/calls.js'
import type { OpenStore } from '../log/context.js'
import type { Info, OfWriter } from '../log/info.js'
import { StoreInfo } from '../log/info.js'
import type { Session } from '../log/read/session.js'
import { StateLog } from '../log/state/state-log.js'
import { overLink } from '../log/state/values.js'
import type { Call, Writer } from '../log/writer.js'
import type { Link } from '../rpc/client.js'
import { LinkedAppends, type LinkedAppendsParts } from '../rpc/remote-appends.js'
import { newParts } from './embedded.js'

export const DEFAULT_IN_FLIGHT_BYTES = 256 << 20

export function linkedWriter(link: Link): Writer {
  return {
    isLinked: true,
    call(declared, args, call) {
      const own = (call ?? {}) as Call<never>
      const ask = own.ask && ((question: never) => own.ask?.(question))
      const { signal, isRepeated, isLinked, retry } = own
      if (declared.writes === 'once') link.hasUsedValues = true
      return link.call(declared, args, { signal, isRepeated, isLinked, retry, ...(ask && { ask }) })
    },
    beginClosing: () => link.hurry(),
    close: () => link.close(),
  }
}

export function linkedParts(
  session: Session,
  queue: AppendQueue,
  writer: Writer,
  appends: Omit<LinkedAppendsParts, 'newest' | 'onOutcomes'>,
): OpenStore {
  const { link } = appends
  const { native, path } = session
  const onOutcomes = (outcomes: Uint8Array): void => queue.receive(outcomes)
  const linked = new LinkedAppends({ ...appends, newest: () => native.newest(), onOutcomes })
  queue.attach(linked, session.wakeUps)
  const parts = newParts(session, queue)
  link.onDiverged = () => {
    parts.recentStates.clear()
    linked.forgetReceipts()
  }
  const info = session.isRemote ? new StoreInfo(session) : new StoreInfo(session, ofWriter(link))
  if (info.isNode) session.catchUp = () => writer.call(CATCH_UP, undefined)
  // Without its writer, a shared store that is no node still reads all that is stored.
  if (session.isRemote || info.isNode) {
    const update = (): void => {
      session.health.node = link.welcome.node
      session.health.problem = link.problem
    }
    update()
    link.watch(update)
  }
  return {
    ...{ session, queue, writer, path, info, time: systemTime, ...parts },
    state: new StateLog(session, overLink(writer)),
    mayAppend: link.welcome.right !== 'read',
  }
}

function ofWriter(link: Link): () => OfWriter {
  let text: string | undefined
  let known: OfWriter
  return () => {
    if (text !== link.info) {
      const { readOnly, isNode, recovery } = parseJson(link.info) as Info
      known = { readOnly, isNode, recovery: Object.freeze(recovery) }
      text = link.info
    }
    return known
  }
}
