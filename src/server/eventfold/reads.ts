// The calls ReadStream, ReadAll and ListStreams. Each responds with one message, which is either complete or refused, because
// clients would mistake a truncated result for the whole.
import type { Store } from '../../store.js'
import type { SessionRequest } from '../core/session-reads.js'
import type { GrpcExchange } from '../grpc/exchange.js'
import { plainRequest } from '../grpc/plain-request.js'
import { delimitedSize, PREFIX_BYTES, ProtoWriter, uint64Size } from '../grpc/protobuf.js'
import { GrpcError } from '../grpc/status.js'
import { writeEvent } from './events.js'
import { canonicalUuid, isStream, UUID_LENGTH } from './uuids.js'

const READ_LESS = 'read in parts, with a smaller max_count'

/**
 * Prepares a read on a node that may be behind. A caller that reads from a version is assumed to have seen the previous
 * one, so a stale node that lacks that version refuses the read.
 */
export async function beforeStreamRead(
  store: Store,
  session: SessionRequest,
  entity: string,
  from: number,
): Promise<void> {
  await session.beforeRead()
  if (session.isStale) session.refuseIfStale((await store.version(entity)) < from - 1)
}

export async function readStream(
  store: Store,
  request: Buffer,
  exchange: GrpcExchange,
): Promise<void> {
  const { name, from, count } = plainRequest(request, 'name', 'from', 'count')
  const entity = canonicalUuid(name, 'stream_id')
  if (exchange.session) await beforeStreamRead(store, exchange.session, entity, from)
  const answer = new BoundedResponse(exchange, READ_LESS)
  for await (const events of store.stream(entity, { from, limit: count }).batches()) {
    if (exchange.isOver) return
    for (const event of events) writeEvent(answer.writer, event)
    answer.check()
  }
  if (answer.isEmpty && !(await store.exists(entity))) {
    throw new GrpcError('NOT_FOUND', `The stream ${entity} has no events.`)
  }
  await answer.send()
}

export async function readAll(
  store: Store,
  request: Buffer,
  exchange: GrpcExchange,
): Promise<void> {
  const { from, count } = plainRequest(request, 'from', 'count')
  await exchange.session?.beforeRead(from - 1)
  const answer = new BoundedResponse(exchange, READ_LESS)
  let left = count
  /** Returns the number of events that it examined, and the position after them. */
  const read = async (start: number, limit: number): Promise<[seen: number, next: number]> => {
    let seen = 0
    let next = start
    for await (const events of store.all({ from: start, limit }).batches()) {
      for (const event of events) {
        if (left === 0 || !isStream(event.entity)) continue
        writeEvent(answer.writer, event)
        left--
      }
      answer.check()
      seen += events.length
      next = (events.at(-1)?.position ?? next) + 1
      if (left === 0 || exchange.isOver) break
    }
    return [seen, next]
  }
  // The limit keeps a small page cheap. The read continues only if it skipped entities that are not EventfoldDB streams.
  const [seen, next] = await read(from, count)
  if (seen === count && left > 0 && !exchange.isOver) await read(next, Number.MAX_SAFE_INTEGER)
  await answer.send()
}

export async function listStreams(
  store: Store,
  request: Buffer,
  exchange: GrpcExchange,
): Promise<void> {
  plainRequest(request)
  await exchange.session?.beforeRead()
  const answer = new BoundedResponse(exchange, 'page through GET /entities of the HTTP API')
  const { writer } = answer
  for await (const rows of store.entities().batches()) {
    if (exchange.isOver) return
    for (const { entity, version } of rows) {
      if (!isStream(entity)) continue
      writer.delimited(
        1,
        delimitedSize(UUID_LENGTH) + uint64Size(version + 1) + uint64Size(version),
      )
      writer.text(1, entity)
      writer.uint64(2, version + 1)
      writer.uint64(3, version)
    }
    answer.check()
  }
  await answer.send()
}

/** A response message that is built batch by batch, within the limits for its size and for the server's memory. */
class BoundedResponse {
  readonly writer = new ProtoWriter()
  readonly #start = this.writer.beginMessage()
  readonly #exchange: GrpcExchange
  readonly #advice: string

  constructor(exchange: GrpcExchange, advice: string) {
    this.#exchange = exchange
    this.#advice = advice
  }

  get isEmpty(): boolean {
    return this.writer.length === PREFIX_BYTES
  }

  check(): void {
    const { answerBytes } = this.#exchange.shared.limits
    if (this.writer.length - PREFIX_BYTES > answerBytes) {
      const message = `The response would have more than ${answerBytes} bytes: ${this.#advice}.`
      throw new GrpcError('RESOURCE_EXHAUSTED', message)
    }
    this.#exchange.hold(this.writer.length)
  }

  send(): Promise<void> {
    this.writer.endMessage(this.#start)
    return this.#exchange.answer(this.writer.take())
  }
}
