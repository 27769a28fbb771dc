// A KurrentDB node to import from, with a log such as only KurrentDB has.
import { once } from 'node:events'
import { createServer, type OutgoingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { onTestFinished } from 'vitest'
import { uuidFrom } from '../../index.js'
import { InfoResponse } from '../../src/kurrent/messages/groups.js'
import { END, type EventRecord } from '../../src/kurrent/messages/shared.js'
import {
  type KurrentReadOptions,
  ReadRequest,
  ReadResponse,
} from '../../src/kurrent/messages/streams.js'
import { message, string } from '../../src/server/grpc/schema.js'
import { STATUS } from '../../src/server/grpc/status.js'
import { addressOf, framed, proposed } from './bare.js'

export type Row = [stream: string, revision: number, type?: string, id?: string, data?: string]

const Features = message({ version: [2, string] })
const RECORD_BYTES = 137

export async function sourceWith(rows: Row[]) {
  const node = {
    rows,
    version: '25.1.0',
    /** A read of $all fails after so many events. */
    failsAfter: END,
    /** Events, as `revision@stream`, that only their stream shows, and that only $all shows. Metadata hides nothing here. */
    notInAll: [] as string[],
    hidden: [] as string[],
    /** The port of its leader, if it is a follower. */
    leader: undefined as number | undefined,
  }
  const recordsWithout = (names: string[]) =>
    node.rows
      .map(([stream, revision, type, id, data], n): EventRecord => {
        const event = proposed(type, data, uuidFrom(id ?? `${revision}@${stream}`))
        event.properties?.push({ key: 'created', value: `${n}0000` })
        return { ...event, stream, revision, commit: n * RECORD_BYTES, prepare: n * RECORD_BYTES }
      })
      .filter(({ stream, revision }) => !names.includes(`${revision}@${stream}`))

  function read({ all, stream, backwards, count, control, filter }: KurrentReadOptions): Answer {
    const responsesOf = (records: EventRecord[]): ReadResponse[] =>
      (backwards ? records.reverse() : records)
        .slice(0, count)
        .map((event) => ({ event: { event } }))
    if (stream === undefined) {
      const from = all?.position?.commit ?? 0
      const prefixes = filter?.stream?.prefixes ?? ['']
      const found = responsesOf(
        recordsWithout(node.notInAll).filter(
          ({ commit = 0, stream = '' }) =>
            commit >= from && prefixes.some((one) => stream.startsWith(one)),
        ),
      )
      const status = found.length > node.failsAfter ? STATUS.UNAVAILABLE : STATUS.OK
      return [framed(ReadResponse, ...found.slice(0, node.failsAfter)), status]
    }
    const { name, revision: from = 0 } = stream
    const last = Math.max(-1, ...node.rows.filter(([one]) => one === name).map(([, n]) => n))
    if (last === END) return [NOTHING, STATUS.FAILED_PRECONDITION, { exception: 'stream-deleted' }]
    if (last < 0) return [framed(ReadResponse, { notFound: { stream: name } }), STATUS.OK]
    const seen = new Set<number>()
    const shown = recordsWithout(node.hidden)
      .filter((one) => one.stream === name && seen.size < seen.add(one.revision ?? 0).size)
      .filter(({ revision = 0 }) => (backwards ? revision <= from : revision >= from))
      .sort((a, b) => (a.revision ?? 0) - (b.revision ?? 0))
    const end = control?.compatibility ? [{ lastRevision: last }] : []
    return [framed(ReadResponse, ...responsesOf(shown), ...end), STATUS.OK]
  }

  function answer(path: string, requiresLeader: boolean, request: Buffer): Answer {
    if (path.endsWith('/GetSupportedMethods')) return [framed(Features, node), STATUS.OK]
    if (path.endsWith('/List'))
      return node.leader ? [NOTHING, STATUS.UNAVAILABLE] : [framed(InfoResponse, {}), STATUS.OK]
    if (node.leader === undefined || !requiresLeader)
      return read(ReadRequest.decode(request).options ?? {})
    const leader = { 'leader-endpoint-host': '127.0.0.1', 'leader-endpoint-port': node.leader }
    return [NOTHING, STATUS.NOT_FOUND, { exception: 'not-leader', ...leader }]
  }

  const server = createServer().on('stream', async (stream: ServerHttp2Stream, headers) => {
    const [request] = await once(
      stream.on('error', () => {}),
      'data',
    )
    const requiresLeader = headers['requires-leader'] === 'true'
    const [body, status, trailers] = answer(
      `${headers[':path']}`,
      requiresLeader,
      request.subarray(5),
    )
    stream.respond({ ':status': 200 }, { waitForTrailers: true })
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': status, ...trailers }))
    stream.end(body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { port } = server.address() as AddressInfo
  return Object.assign(node, { port, address: addressOf(`http://127.0.0.1:${port}`) })
}

type Answer = [body: Buffer, status: number, trailers?: OutgoingHttpHeaders]
const NOTHING = Buffer.alloc(0)
