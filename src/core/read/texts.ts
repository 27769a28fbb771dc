// Caches the strings that events share, such as entity names and facts, so that each is rarely decoded more than once.

/** The base-2 logarithms of the first and the largest number of sets in the cache. Each set holds two strings. */
const FIRST_BITS = 6
const MAX_BITS = 15
/** The cache grows eightfold. */
const GROWTH_BITS = 3
/** The longest string that is kept. Longer ones are looked up each time, so the cache stays below 16 MiB. */
const LONGEST = 128

/** Looks up strings by an event's reference to them: the engine's serial number for a segment, and an offset in it. */
export interface Texts {
  get(serial: number, reference: number): string | undefined
}

/**
 * A two-way set-associative cache, in which a new string evicts the older one of its set. It starts small, and
 * grows instead of evicting until it has its full size. A reference denotes the same string for the life of the process,
 * but a string may have several references.
 */
export class TextCache implements Texts {
  // Each set has four adjacent numbers: the reference and serial number of its first string, then of its second. So a
  // look-up touches only one CPU cache line. No string is at offset 0, so 0 means an empty slot.
  #keys = new Uint32Array(4 << FIRST_BITS)
  #texts: string[] = new Array(2 << FIRST_BITS).fill('')
  #bits = FIRST_BITS

  get(serial: number, reference: number): string | undefined {
    const set = setOf(serial, reference, this.#bits)
    const keys = this.#keys
    const key = set * 4
    if (keys[key] === reference && keys[key + 1] === serial) return this.#texts[set * 2]
    return keys[key + 2] === reference && keys[key + 3] === serial
      ? this.#texts[set * 2 + 1]
      : undefined
  }

  add(serial: number, reference: number, text: string): string {
    if (text.length > LONGEST) return text
    const set = setOf(serial, reference, this.#bits)
    const key = set * 4
    if (this.#bits < MAX_BITS && this.#keys[key + 2] !== 0) {
      this.#grow()
      return this.add(serial, reference, text)
    }
    this.#keys.copyWithin(key + 2, key, key + 2)
    this.#keys[key] = reference
    this.#keys[key + 1] = serial
    this.#texts[set * 2 + 1] = this.#texts[set * 2] as string
    this.#texts[set * 2] = text
    return text
  }

  /** Splits each set into several, so no string is evicted. */
  #grow(): void {
    const [keys, texts] = [this.#keys, this.#texts]
    this.#bits += GROWTH_BITS
    this.#keys = new Uint32Array(4 << this.#bits)
    this.#texts = new Array(2 << this.#bits).fill('')
    for (let slot = texts.length - 1; slot >= 0; slot--) {
      const reference = keys[slot * 2] as number
      if (reference !== 0) this.add(keys[slot * 2 + 1] as number, reference, texts[slot] as string)
    }
  }
}

function setOf(serial: number, reference: number, bits: number): number {
  return Math.imul(reference ^ (serial << 20), 0x9e37_79b1) >>> (32 - bits)
}
