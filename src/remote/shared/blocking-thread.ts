// The thread that performs appendSync() for a shared store, while the program's thread is blocked.

import { workerData } from 'node:worker_threads'
import { APPEND_CALL } from '../../core/calls/declared.js'
import { toData } from '../../core/errors/error-data.js'
import { end, endRequested } from '../../threads/parent-thread.js'
import type { RpcClient } from '../rpc/client.js'
import type { BlockingCall, BlockingReply, BlockingThreadData } from './blocking.js'
import { joinDirectory } from './joining.js'

const { directory, options, timeoutMs, port, answered } = workerData as BlockingThreadData
let rpc: RpcClient | undefined

async function append({ id, earlier, submission }: BlockingCall): Promise<BlockingReply> {
  try {
    rpc ??= await joinDirectory(
      directory,
      { ...options, create: false },
      { lockTimeoutMs: timeoutMs },
      false,
    )
    // Resend pending appends first, to keep the order. The program gets their outcomes over its own connection.
    for (const one of earlier) rpc.call(APPEND_CALL, one, { isRepeated: true }).catch(() => {})
    return { id, outcome: new Uint8Array(await rpc.call(APPEND_CALL, submission)) }
  } catch (error) {
    return { id, error: toData(error) }
  }
}

port.on('message', async (call: BlockingCall) => {
  port.postMessage(await append(call))
  Atomics.store(answered, 0, call.id)
  Atomics.notify(answered, 0)
})

await endRequested
await rpc?.close()
await end({})
