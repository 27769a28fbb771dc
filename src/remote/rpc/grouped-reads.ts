// Batches the stream reads that a client starts in one tick, so that the server can answer many from one pooled buffer.
//
// The response is one byte string: a u32 for each read with the length of its first batch, followed by the batches. A
// length of 0 means that the read failed, would block or did not fit, and must be sent separately.
import { hasCode } from '../../core/errors/errors.js'
import { TickGroups } from '../../core/loop/tick-groups.js'
import type { RpcClient } from './client.js'
import type { EngineBytes } from './messages.js'
import type { OpenReads } from './open-reads.js'
import { groupBudget, ResponseBuffer } from './response-buffer.js'

/** Groups are small so that several are in flight, which lets client and server work in parallel. */
const MAX_READS = 16
const LENGTH_BYTES = 4

/** Errors that concern the group itself, so its reads are retried separately. */
const GROUP_FAILURES = ['ERR_OVERLOADED', 'ERR_LIMIT_EXCEEDED'] as const

/** The id and spec length of each read, and their concatenated specs. */
export type Group = readonly [sizes: readonly [id: number, specBytes: number][], specs: Uint8Array]

interface PendingRead {
  readonly id: number
  readonly spec: Uint8Array
  resolve(batch: Uint8Array | undefined): void
  reject(error: unknown): void
}

export class GroupedReads {
  readonly #rpc: RpcClient
  readonly #isCurrent: boolean
  readonly #groups = new TickGroups<PendingRead>(MAX_READS, (group) => this.#send(group))

  constructor(rpc: RpcClient, isCurrent = false) {
    this.#rpc = rpc
    this.#isCurrent = isCurrent
  }

  /**
   * Resolves with the first batch of a read. Returns or resolves with undefined if the read must be sent separately.
   */
  first(id: number, spec: Uint8Array): Promise<Uint8Array | undefined> | undefined {
    if (this.#groups.goesAlone()) return undefined
    return new Promise((resolve, reject) => this.#groups.add({ id, spec, resolve, reject }))
  }

  #send(group: readonly PendingRead[]): void {
    const given: Group = [
      group.map(({ id, spec }) => [id, spec.length]),
      Buffer.concat(group.map(({ spec }) => spec)),
    ]
    this.#rpc
      .call<Group, Uint8Array>({ name: 'readGroup' }, given, { isCurrent: this.#isCurrent })
      .then(
        (answer) => {
          const view = new DataView(answer.buffer, answer.byteOffset)
          let end = group.length * LENGTH_BYTES
          for (const [nth, { resolve }] of group.entries()) {
            const start = end
            end += view.getUint32(nth * LENGTH_BYTES, true)
            resolve(end > start ? answer.subarray(start, end) : undefined)
          }
        },
        (error: unknown) => {
          for (const { resolve, reject } of group)
            if (GROUP_FAILURES.some((code) => hasCode(error, code))) resolve(undefined)
            else reject(error)
        },
      )
  }
}

/** The server's side. A failed read is left out, so that its error reaches only its own caller. */
export async function answerGroup(reads: OpenReads, [sizes, specs]: Group): Promise<EngineBytes> {
  const group = sizes.slice(0, MAX_READS)
  const buffer = new ResponseBuffer()
  const lengths = buffer.reserve(group.length * LENGTH_BYTES) as Buffer
  let specAt = 0
  for (const [nth, [id, specBytes]] of group.entries()) {
    if (groupBudget.isSpent()) await groupBudget.nextTurn(reads.turns)
    const length = buffer.addBatch(reads, specs.subarray(specAt, specAt + specBytes), id)
    lengths.writeUInt32LE(length, nth * LENGTH_BYTES)
    specAt += specBytes
  }
  return buffer.finish()
}
