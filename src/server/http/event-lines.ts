// Chooses how a response writes its events. Only a caller that asks gets `payloadText`, which an import would refuse.
import { type ServedForm, writeLine } from '../../transfer/lines.js'
import type { RecordedEvent } from '../../types/index.js'
import type { HttpExchange } from './exchange.js'

/** The request is a parameter of Accept, because CORS always allows that header. */
export const lineFormOf = ({ headers }: HttpExchange): ServedForm =>
  headers.accept?.includes('payload=exact') ? 'exact' : 'served'

export function lineWriterOf(exchange: HttpExchange): (event: RecordedEvent) => string {
  const form = lineFormOf(exchange)
  return (event) => writeLine(event, form)
}
