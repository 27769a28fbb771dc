// Caches the strings that events share, such as entity names and facts, so that each is rarely decoded more than once.

/** The number of sets in the cache, a power of two. Each set holds two strings. */
const SETS = 1 << 15
/** The longest string that is kept. Longer ones are looked up each time, so the cache stays below 16 MiB. */
const LONGEST = 128

/** Looks up strings by an event's reference to them: the engine's serial number for a segment, and an offset in it. */
export interface Texts {
  get(serial: number, reference: number): string | undefined
}

/**
 * A two-way set-associative cache, in which a new string evicts the older one of its set. A reference denotes the same
 * string for the life of the process, but a string may have several references.
 */
export class TextCache implements Texts {
  // Each set has four adjacent numbers: the reference and serial number of its first string, then of its second. So a
  // look-up touches only one CPU cache line. No string is at offset 0, so 0 means an empty slot.
  readonly #keys = new Uint32Array(SETS * 4)
  readonly #texts: string[] = new Array(SETS * 2).fill('')

  get(serial: number, reference: number): string | undefined {
    const set = setOf(serial, reference)
    const keys = this.#keys
    const key = set * 4
    if (keys[key] === reference && keys[key + 1] === serial) return this.#texts[set * 2]
    return keys[key + 2] === reference && keys[key + 3] === serial
      ? this.#texts[set * 2 + 1]
      : undefined
  }

  add(serial: number, reference: number, text: string): string {
    if (text.length > LONGEST) return text
    const set = setOf(serial, reference)
    const key = set * 4
    this.#keys.copyWithin(key + 2, key, key + 2)
    this.#keys[key] = reference
    this.#keys[key + 1] = serial
    this.#texts[set * 2 + 1] = this.#texts[set * 2] as string
    this.#texts[set * 2] = text
    return text
  }
}

function setOf(serial: number, reference: number): number {
  return Math.imul(reference ^ (serial << 20), 0x9e37_79b1) >>> 17
}
