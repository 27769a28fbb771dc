// The streams that a client begins to read in one tick. They travel as one call, because a call costs more than a short stream.
// The answer is one byte string: for each read a u32 with the length of its first batch, then the batches. A length of 0 says
// that the server could not answer at once.
import { hasCode } from '../engine/errors.js'
import { nextTick } from '../platform.js'
import { isLast } from '../read/batch.js'
import { ANSWER_BYTES, type Session } from '../read/session.js'
import { asWhole } from '../read/spec.js'
import type { Link } from './link.js'
import { EngineBytes } from './messages.js'
import { borrow, giveBack } from './spare-buffers.js'

/** With several groups under way, client and server work at the same time. */
const MOST_READS = 16
/** The bytes of batches after which the other reads of a group are left out. */
const FULL_BYTES = 256 << 10
const LENGTH_BYTES = 4

interface Waiting {
  readonly spec: Uint8Array
  resolve(batch: Uint8Array | undefined): void
  reject(error: unknown): void
}

export class GroupedReads {
  readonly #link: Link
  /** The reads of the present tick, after the first one. */
  #group: Waiting[] | undefined

  constructor(link: Link) {
    this.#link = link
  }

  /** Gives the first batch of a read, which does not stay open at the server. Undefined if it has to be read alone. */
  readonly first = (spec: Uint8Array): Promise<Uint8Array | undefined> | undefined => {
    if (this.#link.welcome.version < 2) return undefined
    const group = this.#group
    // The first read of a tick waits for nothing.
    if (group === undefined) {
      this.#group = []
      nextTick(this.#flush)
      return undefined
    }
    return new Promise((resolve, reject) => {
      if (group.push({ spec, resolve, reject }) === MOST_READS) this.#send(group.splice(0))
    })
  }

  readonly #flush = (): void => {
    const group = this.#group as Waiting[]
    this.#group = undefined
    if (group.length > 0) this.#send(group)
  }

  #send(group: readonly Waiting[]): void {
    const specs = group.map(({ spec }) => spec)
    const given = [specs.map(({ length }) => length), Buffer.concat(specs)]
    this.#link.call<unknown, Uint8Array>({ name: 'readGroup' }, given).then(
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
        // An older server may have taken the connection's place. But nobody should wait twice for the timeout.
        for (const { resolve, reject } of group)
          if (hasCode(error, 'ERR_UNREACHABLE')) reject(error)
          else resolve(undefined)
      },
    )
  }
}

/** The server's side. A read that fails is left out, so that its error reaches only its own caller. */
export function answerGroup(
  { addon }: Session,
  [lengths, specs]: readonly [lengths: readonly number[], specs: Uint8Array],
): EngineBytes {
  const count = Math.min(lengths.length, MOST_READS)
  const out = borrow(FULL_BYTES + ANSWER_BYTES)
  let [specAt, end] = [0, count * LENGTH_BYTES]
  const read = (spec: Uint8Array): number => {
    try {
      const room = out.subarray(end, end + ANSWER_BYTES)
      const length = addon.readNow(asWhole(spec), room)
      if (length < 0 || !isLast(room)) addon.begun().cancel()
      return Math.max(length, 0)
    } catch {
      return 0
    }
  }
  for (let nth = 0; nth < count; nth++) {
    const spec = specs.subarray(specAt, specAt + (lengths[nth] as number))
    const length = end < FULL_BYTES ? read(spec) : 0
    out.writeUInt32LE(length, nth * LENGTH_BYTES)
    specAt += spec.length
    end += length
  }
  return new EngineBytes({
    length: end,
    isLast: true,
    copyTo: (target) => target.set(out.subarray(0, end)),
    release: () => giveBack(out),
  })
}
