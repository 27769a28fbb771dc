// Chooses how a response writes its events. Only a caller that asks gets `payloadText`, which an import would refuse.
import { writeExactLine, writeLine } from '../../features/transfer/ndjson.js'
import type { HttpExchange } from './exchange.js'

/** The request is a parameter of Accept, because earlier releases ignore that, and CORS always allows it. */
export const lineWriterOf = ({ headers }: HttpExchange): typeof writeLine =>
  headers.accept?.includes('payload=exact') ? writeExactLine : writeLine
