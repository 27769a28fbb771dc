// A pool of buffers for large responses. Allocating a new one for each would make V8 run a full garbage collection many
// times a second.

/** The largest size fits the engine's largest batch, which is slightly over 1 MiB. */
const SIZES = [160 << 10, 448 << 10, 1280 << 10]
const MIN_BYTES = 64 << 10
const MAX_KEPT = 4

const pools = SIZES.map((size) => ({ size, spares: [] as ArrayBufferLike[] }))
const lent = new WeakMap<Buffer, ArrayBufferLike[]>()

/** Returns a buffer for a message. Nothing may refer to it once the message is sent. */
export function borrow(length: number): Buffer {
  const pool = length < MIN_BYTES ? undefined : pools.find(({ size }) => size >= length)
  if (pool === undefined) return Buffer.allocUnsafe(length)
  const { size, spares } = pool
  const bytes = Buffer.from(spares.pop() ?? Buffer.allocUnsafeSlow(size).buffer, 0, length)
  lent.set(bytes, spares)
  return bytes
}

/** Returns a sent message's buffer to the pool. Other buffers are ignored. */
export function giveBack(bytes: Buffer): void {
  const spares = lent.get(bytes)
  if (spares === undefined) return
  lent.delete(bytes)
  if (spares.length < MAX_KEPT) spares.push(bytes.buffer)
}
