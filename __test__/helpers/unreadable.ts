// Payloads that an append refuses, but that a store of an earlier release may have.
import { knownAsJson } from '../../src/core/codec/unreadable.js'

/** Returns the content of an event whose bytes are labelled as JSON, and are stored without being examined. */
export const uncheckedJson = (given: string | Uint8Array, contentType = 'application/json') => ({
  contentType,
  payload: knownAsJson(Buffer.from(given)),
})
