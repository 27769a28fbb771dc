// KurrentDB's calls over bare HTTP/2, for what the official clients would not send, and for tokens without TLS.
import { randomUUID } from 'node:crypto'
import { connect, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2'
import { onTestFinished } from 'vitest'
import type { ProposedEvent } from '../../src/kurrent/messages/proposed-event.js'
import { END } from '../../src/kurrent/messages/shared.js'
import {
  AppendRequest,
  AppendResponse,
  DeleteRequest,
  type KurrentReadOptions,
  ReadRequest,
  ReadResponse,
  type WriteOptions,
} from '../../src/kurrent/messages/streams.js'
import { Frames } from '../../src/server/grpc/frames.js'
import type { ProtoMessage } from '../../src/server/grpc/schema.js'
import { STATUS } from '../../src/server/grpc/status.js'

export const STREAMS = '/event_store.client.streams.Streams'
export const RECORDS = '/kurrentdb.protocol.v2.streams.StreamsService'
export const GROUPS = '/event_store.client.persistent_subscriptions.PersistentSubscriptions'

export const framed = <T>(type: ProtoMessage<T>, ...values: NoInfer<T>[]): Buffer =>
  Buffer.concat(values.map((value) => type.frame(value).take()))

export const proposed = (
  type = 'happened',
  data: string | Buffer = '{}',
  id: string = randomUUID(),
): ProposedEvent => ({
  id: { text: id },
  properties: [
    { key: 'type', value: type },
    { key: 'content-type', value: 'application/json' },
  ],
  data: Buffer.from(data),
})

/** `revision@stream` for an event, and the kind of any other response. */
export function summaryOf(response: ReadResponse): string {
  if (response.event === undefined) return Object.keys(response).join()
  const { event } = response.event
  return event === undefined ? 'unresolved' : `${event.revision}@${event.stream}`
}

export function bareClient(url: string, given: OutgoingHttpHeaders = {}) {
  const session = connect(url).on('error', () => {})
  onTestFinished(() => session.destroy())

  function open(path: string) {
    const stream = session.request({
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      ...given,
    })
    const headers: IncomingHttpHeaders = {}
    const messages: Buffer[] = []
    const frames = new Frames(END)
    for (const part of ['response', 'trailers'])
      stream.on(part, (more) => Object.assign(headers, more))
    stream.on('error', () => {})
    stream.on('data', (chunk: Buffer) => {
      frames.add(chunk)
      for (let one = frames.take(); one !== undefined; one = frames.take()) messages.push(one)
    })
    const ended = new Promise((resolve) => stream.on('end', resolve).on('close', resolve)).then(
      () => {
        const [status] =
          Object.entries(STATUS).find(([, code]) => `${code}` === headers['grpc-status']) ?? []
        const text = decodeURIComponent(String(headers['grpc-message']))
        return { status: String(headers.exception ?? status), text, messages }
      },
    )
    return { stream, messages, ended }
  }

  function call(path: string, body: Buffer) {
    const { stream, ended } = open(path)
    stream.end(body)
    return ended
  }

  const readRequest = (name: string, options: KurrentReadOptions): Buffer =>
    framed(ReadRequest, {
      options: {
        ...(name === '$all' ? { all: { start: true } } : { stream: { name, start: true } }),
        resolveLinks: true,
        ...options,
      },
    })

  return {
    open,
    call,
    /** Gives summaries, or the exception or status. */
    async read(name: string, options: KurrentReadOptions = {}): Promise<string[] | string> {
      const { status, messages } = await call(
        `${STREAMS}/Read`,
        readRequest(name, { count: END, ...options }),
      )
      return status === 'OK' ? messages.map(ReadResponse.decode).map(summaryOf) : status
    },
    subscribe(name: string, options: KurrentReadOptions = {}) {
      const opened = open(`${STREAMS}/Read`)
      opened.stream.end(readRequest(name, { subscription: true, ...options }))
      return { ...opened, seen: () => opened.messages.map(ReadResponse.decode).map(summaryOf) }
    },
    /** Gives the new revision, 'wrong', or the exception or status. */
    async append(stream: string, events = [proposed()], expected: WriteOptions = { any: true }) {
      const body = framed(
        AppendRequest,
        { options: { stream, ...expected } },
        ...events.map((event) => ({ event })),
      )
      const { status, messages } = await call(`${STREAMS}/Append`, body)
      if (status !== 'OK') return status
      const { success } = AppendResponse.decode(messages[0] as Buffer)
      return success === undefined ? 'wrong' : (success.current ?? -1)
    },
    async remove(
      method: 'Delete' | 'Tombstone',
      stream: string,
      expected: WriteOptions = { any: true },
    ) {
      return (
        await call(
          `${STREAMS}/${method}`,
          framed(DeleteRequest, { options: { stream, ...expected } }),
        )
      ).status
    },
  }
}

export const addressOf = (url: string): string => `kurrentdb://${new URL(url).host}?tls=false`

export async function listOf<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}

/** Collects what a subscription of an official client delivers. */
export function watched<T>(subscription: NodeJS.EventEmitter & AsyncIterable<T>) {
  const got: T[] = []
  subscription.on('data', (event: T) => got.push(event))
  const when = (event: string) => new Promise<unknown>((resolve) => subscription.on(event, resolve))
  return { got, failed: when('error'), confirmed: when('confirmation'), caughtUp: when('caughtUp') }
}
