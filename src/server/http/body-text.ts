// Reads the body of a request as text in UTF-8. Other bytes are converted if a byte-order mark or a charset states their encoding.
import { isUtf8 } from 'node:buffer'
import type { TextDecoder } from 'node:util'
import { charsetOf, decoderFor, markedEncodingOf } from '../../core/codec/decoding.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { resultBudget, type TurnOwner } from '../../core/loop/turn-budget.js'
import { transcoded, UnreadableInput } from '../../transfer/text.js'
import { HttpError } from '../core/problem-details.js'
import { type HttpExchange, SLICE_BYTES } from './exchange.js'

/** Returns valid UTF-8 without a byte-order mark. `limit` applies both before and after the conversion. */
export async function readText(exchange: HttpExchange, limit?: number): Promise<Buffer> {
  const body = await exchange.body(limit)
  const charset = charsetOf(exchange.headers['content-type'] ?? '')
  if (markedEncodingOf(body) === undefined && !charset?.startsWith('utf-16')) {
    // JSON is UTF-8 whatever its label says (RFC 8259, section 11), and some clients label all bodies as ISO-8859-1.
    if (isUtf8(body)) return body
    if (charset === undefined || charset === 'utf-8')
      throw invalidArgument('body', 'must be text in UTF-8, unless Content-Type states its charset')
  }
  const parts: Buffer[] = []
  let length = 0
  try {
    for await (const part of transcoded(slicesOf(body, exchange.turns), decoderOf(body, charset))) {
      length += part.length
      exchange.countBody(length, limit)
      parts.push(part)
    }
  } catch (error) {
    if (!(error instanceof UnreadableInput)) throw error
    throw invalidArgument('body', `cannot be read: ${error.message}`)
  }
  return Buffer.concat(parts)
}

function decoderOf(body: Buffer, charset: string | undefined): TextDecoder {
  try {
    return decoderFor(body, charset)
  } catch {
    const detail = `The charset ${describe(charset)} is not known: send the body in UTF-8.`
    throw new HttpError(415, 'ERR_INVALID_ARGUMENT', detail, { argument: 'Content-Type' })
  }
}

/** Yields bytes in slices, and lets other work run between them. */
export async function* slicesOf(bytes: Buffer, owner: TurnOwner): AsyncGenerator<Buffer, void> {
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
    if (at > 0 && resultBudget.isSpent()) await resultBudget.nextTurn(owner)
    yield bytes.subarray(at, at + SLICE_BYTES)
  }
}
