// appendSync() for a shared store. RPC needs the event loop, so a helper thread with its own connection sends the
// append while this thread blocks.
import {
  MessageChannel,
  type MessagePort,
  receiveMessageOnPort,
  type Worker,
} from 'node:worker_threads'
import type { DirectoryOptions } from '../../bucket/store/cold.js'
import { hasError } from '../../core/append/receipt.js'
import { type ErrorData, fromData } from '../../core/errors/error-data.js'
import { startThread } from '../../threads/starting.js'
import type { RpcClient } from '../rpc/client.js'

export interface BlockingThreadData {
  readonly directory: string
  readonly options: DirectoryOptions
  readonly timeoutMs: number
  readonly port: MessagePort
  /** One shared number: the id of the last call that was answered. */
  readonly answered: Int32Array
}

export interface BlockingCall {
  readonly id: number
  /** Pending appends, which must be stored before this one. */
  readonly earlier: readonly Uint8Array[]
  readonly submission: Uint8Array
}

export type BlockingReply = { readonly id: number } & (
  | { readonly outcome: Uint8Array }
  | { readonly error: ErrorData }
)

/** The helper thread has its own timeouts. If it has not replied this long after them, it is presumed dead. */
const MARGIN_MS = 30_000

export class BlockingAppends {
  readonly #rpc: RpcClient
  readonly #threadData: Omit<BlockingThreadData, 'port' | 'answered'>
  readonly #answered = new Int32Array(new SharedArrayBuffer(4))
  #thread:
    | { readonly worker: Worker; readonly port: MessagePort; readonly ended: Promise<unknown> }
    | undefined
  #lastId = 0

  constructor(rpc: RpcClient, threadData: Omit<BlockingThreadData, 'port' | 'answered'>) {
    this.#rpc = rpc
    this.#threadData = threadData
  }

  append(submission: Uint8Array): Uint8Array {
    const direct = this.#rpc.directEngine?.appendSync(submission)
    if (direct != null && !hasError(direct, 'ERR_CLOSED')) return direct
    this.#thread ??= this.#start()
    const { port } = this.#thread
    const id = ++this.#lastId
    const earlier = this.#rpc.handOverAppends().map((bytes) => new Uint8Array(bytes))
    port.postMessage({ id, earlier, submission: new Uint8Array(submission) } satisfies BlockingCall)
    for (;;) {
      const seen = Atomics.load(this.#answered, 0)
      const answer = receiveMessageOnPort(port)?.message as BlockingReply | undefined
      if (answer?.id === id) {
        if ('error' in answer) throw fromData(answer.error)
        return answer.outcome
      }
      const waitMs = 2 * this.#threadData.timeoutMs + MARGIN_MS
      if (answer === undefined && Atomics.wait(this.#answered, 0, seen, waitMs) === 'timed-out') {
        throw fromData({ ...this.#rpc.silence, written: 'unknown' })
      }
    }
  }

  #start() {
    const { port1, port2: port } = new MessageChannel()
    const worker = startThread(
      'blocking',
      { ...this.#threadData, port, answered: this.#answered } satisfies BlockingThreadData,
      [port],
    )
    const ended = new Promise((resolve) => worker.on('error', () => {}).on('exit', resolve))
    worker.unref()
    return { worker, port: port1, ended }
  }

  async close(): Promise<void> {
    if (this.#thread === undefined) return
    const { worker, ended } = this.#thread
    worker.ref()
    worker.postMessage('end')
    await ended
  }
}
