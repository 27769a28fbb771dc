import * as fc from 'fast-check'

const [FIRST_SURROGATE, SURROGATES] = [0xd800, 0x800]

/**
 * Any code point but a surrogate, like the unit 'binary' of fast-check. That one keeps a map of a million characters, which
 * slows down every later garbage collection in the process.
 */
export const anyCharacter = fc.nat(0x10ffff - SURROGATES).map(
  (nth) => String.fromCodePoint(nth < FIRST_SURROGATE ? nth : nth + SURROGATES),
  // With the inverse, fast-check also tries strings such as '__proto__'.
  (text) => {
    const [code, ...rest] = Array.from(text as string, (one) => one.codePointAt(0) as number)
    if (code === undefined || rest.length > 0) throw new Error('not one character')
    return code < FIRST_SURROGATE ? code : code - SURROGATES
  },
)
