// The BatchAppend call, which carries all appends of one client. Clients have no timeout of their own, so each append gets
// exactly one response, or the whole call ends with an error. An error that concerns one append goes into its response, because
// a gRPC status would fail all of them.

import { isUuid } from '../../core/codec/uuid.js'
import { dateNow } from '../../core/loop/platform.js'
import { PIECE_BYTES } from '../../server/grpc/limits.js'
import type { Requests } from '../../server/grpc/methods.js'
import { Outbox } from '../../server/grpc/outbox.js'
import { NO_BYTES } from '../../server/grpc/protobuf.js'
import { type GrpcError, STATUS, type StatusName, stopping } from '../../server/grpc/status.js'
import type { KurrentCall } from '../call.js'
import { AppendTooLarge, invalid, kurrentErrorOf, streamDeleted } from '../errors.js'
import { newEventOf } from '../events.js'
import { positionOf, type StatusMessage, textOf, type Uuid } from '../messages/shared.js'
import {
  BadRequest,
  BatchEnvelope,
  BatchRequest,
  BatchResponse,
  MaximumAppendSizeExceeded,
  StreamDeleted,
  type WriteOptions,
  WrongExpectedVersion,
} from '../messages/streams.js'
import {
  checkOf,
  conflictMessage,
  currentOf,
  isAboutDeletion,
  type ObservedCheck,
} from './checks.js'
import { EventCollector } from './collected.js'
import { commit } from './commit.js'

/** Beyond these, no further request is read until appends are answered. */
const MAX_RUNNING = 1024
const MAX_RUNNING_BYTES = 16 * 1024 * 1024
/** The memory of an append, beside its events. */
const APPEND_OVERHEAD = 512
/** No valid name is longer. */
const MAX_ECHOED_NAME = 1024

interface Append {
  readonly options: WriteOptions
  readonly deadline: number | undefined
  /** After an error, further parts are dropped, and the error is sent once the last part has arrived. */
  content: EventCollector | GrpcError
  heldBytes: number
}

/** One message of an append, with the reason if its options or events cannot be read. */
type Part = BatchRequest & { readonly error?: unknown }

/** Decodes a request. Throws only if not even its correlation id can be read, so that no response could name the append. */
function partOf(request: Buffer): Part {
  try {
    return BatchRequest.decode(request)
  } catch (error) {
    const envelope = BatchEnvelope.decode(request)
    if (envelope.correlationId === undefined) throw error
    return { ...envelope, error }
  }
}

export const batchAppend = (call: KurrentCall, requests: Requests): Promise<void> =>
  new Batches(call).run(requests)

class Batches {
  readonly #call: KurrentCall
  readonly #outbox: Outbox<BatchResponse>
  /** Appends whose last part has not come, by correlation id. */
  readonly #arriving = new Map<string, Append>()
  #running = 0
  #heldBytes = 0
  #wake: (() => void) | undefined

  constructor(call: KurrentCall) {
    this.#call = call
    this.#outbox = new Outbox(call.exchange, BatchResponse, () => this.#onProgress())
  }

  async run(requests: Requests): Promise<void> {
    const { exchange } = this.#call
    exchange.whenStopping(() => this.#onProgress())
    try {
      for await (const request of requests) {
        if (exchange.shared.isStopping) throw stopping()
        this.#take(partOf(request), request.length)
        while (this.#isFull) await this.#progress()
      }
    } finally {
      while (!this.#isIdle) await this.#progress()
    }
    if (this.#arriving.size > 0)
      throw invalid('The call ended before the last part of an append: set is_final.')
    await exchange.answer(NO_BYTES)
  }

  get #isFull(): boolean {
    if (this.#outbox.bytes > PIECE_BYTES || this.#running >= MAX_RUNNING) return true
    return this.#running > 0 && this.#heldBytes > MAX_RUNNING_BYTES
  }

  get #isIdle(): boolean {
    return this.#running === 0 && this.#outbox.bytes === 0
  }

  #progress(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }

  #onProgress(): void {
    const { exchange } = this.#call
    if (exchange.shared.isStopping && this.#isIdle) exchange.fail(stopping())
    this.#wake?.()
  }

  #take({ correlationId, options = {}, events = [], isFinal, error }: Part, bytes: number): void {
    const id = textOf(correlationId)
    if (!isUuid(id)) throw invalid('correlation_id must be a UUID.')
    const append = this.#arriving.get(id) ?? {
      options,
      deadline: options.timeout === undefined ? options.deadline : dateNow() + options.timeout,
      content: new EventCollector(),
      heldBytes: 0,
    }
    const {
      content,
      options: { stream = '' },
    } = append
    if (content instanceof EventCollector) {
      try {
        if (error !== undefined) throw error
        content.add(
          events.map((event) => newEventOf(stream, event)),
          bytes,
        )
        this.#hold(append, APPEND_OVERHEAD + content.heldBytes)
      } catch (thrown) {
        append.content = kurrentErrorOf(thrown)
        this.#hold(append, isFinal ? 0 : APPEND_OVERHEAD + stream.length)
      }
    }
    if (isFinal) {
      this.#arriving.delete(id)
      void this.#answer(correlationId, append)
    } else this.#arriving.set(id, append)
  }

  #hold(append: Append, bytes: number): void {
    const total = this.#heldBytes - append.heldBytes + bytes
    this.#call.exchange.hold(total)
    this.#heldBytes = total
    append.heldBytes = bytes
  }

  async #answer(correlationId: Uuid | undefined, append: Append): Promise<void> {
    this.#running++
    const { error, success } = await this.#commit(append).catch(
      (thrown): BatchResponse => ({ error: failureOf(kurrentErrorOf(thrown)) }),
    )
    if (error?.code === STATUS.PERMISSION_DENIED) this.#call.exchange.onForbidden?.()
    const { revision, none, any, exists } = append.options
    const stream = append.options.stream?.slice(0, MAX_ECHOED_NAME) ?? ''
    this.#outbox.put({ correlationId, error, success, stream, revision, none, any, exists })
    this.#running--
    this.#hold(append, 0)
  }

  async #commit({ options, content, deadline }: Append): Promise<BatchResponse> {
    if (!(content instanceof EventCollector)) throw content
    const check = checkOf(options, 'append')
    const outcome = await commit(this.#call, { events: content.events, checks: [check], deadline })
    if ('violations' in outcome) return { error: conflictOf(outcome.violations[0], options) }
    return {
      success: {
        position: positionOf(outcome.position),
        ...currentOf(outcome.revisions.get(check.stream)),
      },
    }
  }
}

function statusOf(
  status: StatusName,
  message: string,
  detail: string,
  value = NO_BYTES,
): StatusMessage {
  const typeUrl = `type.googleapis.com/event_store.client.${detail}`
  return { code: STATUS[status], message, detail: { typeUrl, value } }
}

function conflictOf(violation: ObservedCheck, options: WriteOptions): StatusMessage {
  const { stream, actual } = violation
  if (isAboutDeletion(violation)) {
    const { message } = streamDeleted(stream)
    return statusOf('NOT_FOUND', message, 'StreamDeleted', StreamDeleted.encode({ stream }))
  }
  const detail = WrongExpectedVersion.encode({ ...options, ...currentOf(actual) })
  return statusOf('ALREADY_EXISTS', conflictMessage(violation), 'WrongExpectedVersion', detail)
}

function failureOf(error: GrpcError): StatusMessage {
  const { status, message } = error
  if (error instanceof AppendTooLarge) {
    const detail = MaximumAppendSizeExceeded.encode(error)
    return statusOf(status, message, 'MaximumAppendSizeExceeded', detail)
  }
  if (status === 'PERMISSION_DENIED') return statusOf(status, message, 'AccessDenied')
  if (status === 'DEADLINE_EXCEEDED') return statusOf(status, message, 'Timeout')
  // Clients show the message of a detail that they do not know, but drop that of `Unknown`.
  const name = status === 'INVALID_ARGUMENT' ? 'BadRequest' : 'ServerError'
  return statusOf(status, message, name, BadRequest.encode({ message }))
}
