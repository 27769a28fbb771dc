// Lets a server's thread validate payloads with its program's schemas. They are code, and stay in the program's thread.
// Requests are answered in order, so appends keep theirs.

import { MessageChannel, type MessagePort } from 'node:worker_threads'
import type { UncheckedEvent } from '../../core/append/payload-checks.js'
import { parseExact } from '../../core/codec/exact-numbers.js'
import { isRawJson, JsonText, JsonWriter } from '../../core/codec/json.js'
import { Packer } from '../../core/codec/packer.js'
import { type ErrorData, fromData, toData } from '../../core/errors/error-data.js'
import { closed } from '../../core/errors/errors.js'
import { packingBudget } from '../../core/loop/turn-budget.js'
import { isUint8 } from '../../core/validate/bytes.js'
import type { PayloadSchemas, RemoteValidation } from '../../schemas/payloads/payload-schemas.js'

/** A payload that survives a structured clone. JSON travels as text, so that numbers keep their digits. */
type SentPayload = undefined | string | Uint8Array | { readonly json: string }

interface SentEvent extends UncheckedEvent {
  readonly payload: SentPayload
}

/** The changed payloads by the index of their event, or the first refusal. */
type Reply = { readonly changed: Map<number, SentPayload> } | { readonly error: ErrorData }

function toSent(payload: unknown, index: number, packer: Packer): SentPayload {
  if (payload === undefined || typeof payload === 'string') return payload
  // A view would be cloned with its whole buffer.
  if (isUint8(payload)) return new Uint8Array(payload)
  if (isRawJson(payload)) return { json: payload.rawJSON }
  packer.reset()
  new JsonWriter(packer).write(payload, 'payload', index)
  return { json: packer.bytes.toString('utf8', 0, packer.at) }
}

const fromSent = (sent: SentPayload, ofJson: (json: string) => unknown): unknown =>
  typeof sent === 'object' && 'json' in sent ? ofJson(sent.json) : sent

/** Returns a port for `validationAt()`. It closes when the thread that it is transferred to ends. */
export function schemaPortOf(schemas: PayloadSchemas): MessagePort {
  const { port1, port2 } = new MessageChannel()
  const packer = new Packer()
  const answer = async (events: readonly SentEvent[]): Promise<Reply> => {
    const changed = new Map<number, SentPayload>()
    for (const [nth, { entity, fact, contentType, payload }] of events.entries()) {
      const input = fromSent(payload, (json) => new JsonText(json))
      const isPersonal = schemas.declarations?.personal?.facts.has(fact) === true
      const output = schemas.check(entity, fact, input, contentType, `events[${nth}]`, isPersonal)
      if (output !== input) changed.set(nth, toSent(output, nth, packer))
      if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(schemas)
    }
    return { changed }
  }
  let previous = Promise.resolve()
  port1.on('message', (events: readonly SentEvent[]) => {
    previous = previous
      .then(() => answer(events))
      .catch((error: unknown): Reply => ({ error: toData(error) }))
      .then((reply) => port1.postMessage(reply))
  })
  port1.unref()
  return port2
}

export function validationAt(port: MessagePort): RemoteValidation {
  const waiting: ((reply: Reply) => void)[] = []
  const packer = new Packer()
  port.on('message', (reply: Reply) => waiting.shift()?.(reply))
  port.on('close', () => {
    for (const resolve of waiting.splice(0)) resolve({ error: toData(closed()) })
  })
  port.unref()
  return async (events) => {
    const sent = events.map(
      ({ entity, fact, contentType, payload }, nth): SentEvent => ({
        ...{ entity, fact, contentType },
        payload: toSent(payload, nth, packer),
      }),
    )
    port.postMessage(sent)
    const reply = await new Promise<Reply>((resolve) => waiting.push(resolve))
    if ('error' in reply) throw fromData(reply.error)
    return new Map(
      Array.from(reply.changed, ([nth, output]) => [nth, fromSent(output, parseExact)]),
    )
  }
}
