// Splits the bytes of an HTTP/2 stream into length-prefixed gRPC messages.
import { NO_BYTES, PREFIX_BYTES } from './protobuf.js'
import { GrpcError } from './status.js'

/** Memory grows with the bytes that have arrived, not with the length that a prefix claims. */
export class Frames {
  readonly #maxBytes: number
  #bytes = NO_BYTES
  #start = 0
  #end = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** The number of bytes that have arrived and were not taken yet. */
  get length(): number {
    return this.#end - this.#start
  }

  /**
   * The number of bytes after the next message, which is negative until that message is complete. Throws if its prefix is
   * invalid.
   */
  get surplus(): number {
    if (this.length < PREFIX_BYTES) return -1
    if (this.#bytes[this.#start] !== 0) {
      const message =
        'The message is marked as compressed, without a grpc-encoding: turn compression off.'
      throw new GrpcError('INTERNAL', message)
    }
    const length = this.#bytes.readUInt32BE(this.#start + 1)
    if (length <= this.#maxBytes) return this.length - PREFIX_BYTES - length
    const message = `The request has ${length} bytes, over the limit of ${this.#maxBytes}: send less in one call.`
    throw new GrpcError('RESOURCE_EXHAUSTED', message)
  }

  /** Copies the chunk, because it is a view that would keep a whole read buffer in memory. */
  add(chunk: Buffer): void {
    if (this.#end + chunk.length > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(this.length + Math.max(chunk.length, this.length))
      this.#end = this.#bytes.copy(larger, 0, this.#start, this.#end)
      this.#start = 0
      this.#bytes = larger
    }
    this.#bytes.set(chunk, this.#end)
    this.#end += chunk.length
  }

  /** Returns the next message, if it is complete. */
  take(): Buffer | undefined {
    const { surplus } = this
    if (surplus < 0) return undefined
    const bytes = this.#bytes
    const message = bytes.subarray(this.#start + PREFIX_BYTES, this.#end - surplus)
    this.#start = this.#end - surplus
    if (surplus === 0) {
      this.#bytes = NO_BYTES
      this.#start = this.#end = 0
    }
    // A small message must not keep a large buffer in memory.
    return message.length < bytes.length / 4 ? Buffer.from(message) : message
  }
}

export const cutShort = (): GrpcError =>
  new GrpcError('INTERNAL', 'The request ends before its message does: send a whole one.')
