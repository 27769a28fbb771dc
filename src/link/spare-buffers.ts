// Memory for answers with long batches, which is used again. With fresh memory for each, V8 collects the whole heap of a
// server many times a second.

/** Room for the engine's largest batch, which is a little above 1 MiB, and the least that is worth it. */
const BYTES = 1280 << 10
const LEAST_BYTES = 256 << 10
const MOST_KEPT = 4

const spares: ArrayBufferLike[] = []
const lent = new WeakSet<Buffer>()

/** Gives memory for a message that nobody keeps after it was sent. */
export function borrow(length: number): Buffer {
  if (length < LEAST_BYTES || length > BYTES) return Buffer.allocUnsafe(length)
  const bytes = Buffer.from(spares.pop() ?? Buffer.allocUnsafeSlow(BYTES).buffer, 0, length)
  lent.add(bytes)
  return bytes
}

/** Takes the memory of a message that has left, if it was borrowed. */
export function giveBack(bytes: Buffer): void {
  if (lent.delete(bytes) && spares.length < MOST_KEPT) spares.push(bytes.buffer)
}
