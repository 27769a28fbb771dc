// Chooses how a response writes its events. Only a caller that asks gets `payloadText`, which an import would refuse.
import { writeExactLine, writeLine } from '../../transfer/ndjson.js'
import type { HttpExchange } from './exchange.js'

/** The request is a parameter of Accept, because CORS always allows that header. */
export const lineWriterOf = ({ headers }: HttpExchange): typeof writeLine =>
  headers.accept?.includes('payload=exact') ? writeExactLine : writeLine
