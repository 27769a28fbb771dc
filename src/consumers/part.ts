// Delivers events to handlers and workers, and keeps their checkpoints, retries, timers and dead letters. consume.ts has
// a map of this folder.
//
// What must stay true: each event is delivered at least once, a key runs one event at a time and in order, and a
// checkpoint never moves back. See docs/internals/consumers.md.

import { clusterNode } from '../cluster/interface/node.js'
import type { Part } from '../core/part.js'
import { handle, handleOnce } from '../core/part.js'
import * as calls from './calls.js'
import { consumerInfos } from './info.js'
import * as managing from './managing.js'
import { acknowledgeMissed } from './missed.js'
import { consumerOwners } from './ownership/owners.js'
import { setPaused } from './pausing.js'
import { CREATE_CONSUMER, RECEIVE, SETTLE } from './pull/calls.js'
import { pullConsumers } from './pull/pull-consumers.js'
import { withEvents } from './pull/sent-events.js'
import { revealErrors, takeOffer } from './revealing.js'

export const CONSUMERS: Part = {
  handlers: [
    handle(calls.HOLD_CONSUMER, managing.hold),
    handle(calls.SAVE_CONSUMER, managing.save),
    handle(
      calls.READ_CLOCK,
      async (context) => clusterNode(context)?.members.trustedTime ?? context.time.now(),
    ),
    handle(calls.FLUSH_CONSUMER, managing.flush),
    handle(calls.REVEAL_ERRORS, revealErrors),
    handle(calls.OFFER_REVEALING, takeOffer),
    handle(calls.ACKNOWLEDGE_MISSED, acknowledgeMissed),
    handle(calls.NOTE_HANDOVER, managing.noteHandover),
    handle(calls.SAVE_CONSUMERS, managing.saveAll),
    handle(calls.AWAIT_CONSUMER, managing.awaitPosition),
    handle(calls.GET_CONSUMER, async (context, name) => (await consumerInfos(context, [name]))[0]),
    handle(calls.GET_CONSUMERS, consumerInfos),
    handleOnce(calls.RETRY_PARKED, managing.retry),
    handleOnce(calls.SKIP_PARKED, managing.skip),
    handleOnce(calls.PAUSE_CONSUMER, setPaused),
    handleOnce(calls.RESET_CONSUMER, managing.reset),
    handleOnce(calls.DELETE_CONSUMER, managing.remove),

    handle(CREATE_CONSUMER, async (context, definition) => {
      await clusterNode(context)?.catchUpIfPossible()
      await pullConsumers(context).create(definition)
    }),
    handle(RECEIVE, async (context, request, call) => {
      const received = await pullConsumers(context).receive(request, call.signal)
      return received && request.wantsEvents ? withEvents(context, request, received) : received
    }),
    handle(SETTLE, (context, request, call) => pullConsumers(context).settle(request, call.signal)),
  ],
  // The grace period of earlier owners counts from the opening.
  attachWriter: (context) => void consumerOwners(context),
}
