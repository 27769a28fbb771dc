// The Python programs of docs/reference/eventfold.md, with the gRPC that is written in C++. TETRALOG_PYTHON names the interpreter.
// @module-tag slow
import { execFile, spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { eventsOf, temporaryFolder } from '../helpers/stores.js'
import { ALL, served } from './grpc-clients.js'

const python = process.env.TETRALOG_PYTHON ?? 'python3'
const hasGrpc = spawnSync(python, ['-c', 'import grpc, grpc_tools']).status === 0
const docs = fileURLToPath(new URL('../../docs', import.meta.url))

const STATUSES = `
import sys, uuid
import grpc
import eventfold_pb2 as pb
from eventfold_pb2_grpc import EventStoreStub

store = EventStoreStub(grpc.insecure_channel(sys.argv[1]))
def show(call):
    try:
        call()
        print("OK")
    except grpc.RpcError as error:
        print(error.code().name)
def append(size=0, **options):
    event = pb.ProposedEvent(event_id=str(uuid.uuid4()), event_type="t", payload=bytes(size))
    request = pb.AppendRequest(stream_id=uuid.uuid4().hex, expected_version=pb.ExpectedVersion(exact=0), events=[event])
    return lambda: store.Append(request, **options)

show(append())
show(append(5_000_000))
show(append(5000, compression=grpc.Compression.Gzip))
show(append(1_000_000, metadata=[("right", "read")]))
show(lambda: store.ReadStream(pb.ReadStreamRequest(stream_id=str(uuid.uuid4()), max_count=2**64 - 1)))
show(lambda: list(store.SubscribeAll(pb.SubscribeAllRequest(), timeout=0.1)))
show(lambda: store.ListStreams(pb.ListStreamsRequest()))
`

test('a client in Python appends, follows, copies a log and is told what is wrong', {
  timeout: 120_000,
}, async ({ skip }) => {
  skip(!hasGrpc, 'it needs Python with grpcio and grpcio-tools')
  const cwd = temporaryFolder()
  const env = { ...process.env, no_grpc_proxy: '127.0.0.1', TETRALOG_TOKEN: 'ignored' }
  const run = async (...words: string[]) =>
    (await promisify(execFile)(python, words, { cwd, env })).stdout.trim().split(/\r?\n/)
  const page = ['reference/eventfold.md', 'guides/from-eventfolddb.md']
    .map((name) => readFileSync(join(docs, name), 'utf8'))
    .join('')
  for (const [, program = '', name = ''] of page.matchAll(/```python\n(# (\S+)\n.*?)```/gs)) {
    writeFileSync(join(cwd, name), program)
  }
  await run(
    '-m',
    'grpc_tools.protoc',
    '-I',
    docs,
    '--python_out=.',
    '--grpc_python_out=.',
    'eventfold.proto',
  )
  const [old, fresh] = [await served(), await served()]
  const [from, to] = [new URL(old.url).host, new URL(fresh.url).host]

  expect(await run('orders.py', from)).toEqual(['0 placed {"total": 3}'])
  await old.store.append(eventsOf('0190163d-8694-739b-aea5-966c26f8ad91', 70))
  for (const _ of ['first', 'again']) {
    expect(await run('copy_log.py', from, to)).toEqual(['71 events are copied'])
  }
  const log = async ({ call }: typeof old) =>
    (await call('ReadAll', { max_count: ALL })).events.map((event) => ({
      ...event,
      recorded_at: 0,
    }))
  expect(await log(fresh)).toEqual(await log(old))

  expect(await run('-c', STATUSES, to)).toEqual([
    'FAILED_PRECONDITION',
    'RESOURCE_EXHAUSTED',
    'UNIMPLEMENTED',
    'PERMISSION_DENIED',
    'NOT_FOUND',
    'DEADLINE_EXCEEDED',
    'OK',
  ])
})
