// Memory for answers with long batches, which is used again. With fresh memory for each, V8 collects the whole heap of a
// server many times a second.

/** The largest size has room for the engine's largest batch, which is a little above 1 MiB. */
const SIZES = [160 << 10, 448 << 10, 1280 << 10]
const LEAST_BYTES = 64 << 10
const MAX_KEPT = 4

const pools = SIZES.map((size) => ({ size, spares: [] as ArrayBufferLike[] }))
const lent = new WeakMap<Buffer, ArrayBufferLike[]>()

/** Returns memory for a message that nobody keeps after it was sent. */
export function borrow(length: number): Buffer {
  const pool = length < LEAST_BYTES ? undefined : pools.find(({ size }) => size >= length)
  if (pool === undefined) return Buffer.allocUnsafe(length)
  const { size, spares } = pool
  const bytes = Buffer.from(spares.pop() ?? Buffer.allocUnsafeSlow(size).buffer, 0, length)
  lent.set(bytes, spares)
  return bytes
}

/** Takes the memory of a message that has left, if it was borrowed. */
export function giveBack(bytes: Buffer): void {
  const spares = lent.get(bytes)
  if (spares === undefined) return
  lent.delete(bytes)
  if (spares.length < MAX_KEPT) spares.push(bytes.buffer)
}
