// Signed heads and proofs, as the text that verifiers take.
import { countOf } from './parameters.js'
import type { HttpCall } from './route.js'

const TEXT_TYPE = 'text/plain; charset=utf-8'

const needed = (parameters: URLSearchParams, name: string) => countOf(parameters, name) as number

async function sendText({ exchange }: HttpCall, make: () => Promise<string>): Promise<void> {
  await exchange.session?.beforeRead()
  const body = await make()
  if (exchange.isAbandoned) return
  // Written in parts, so that a large proof does not time out while the client keeps reading.
  exchange.begin(200, { 'content-type': TEXT_TYPE, 'content-length': Buffer.byteLength(body) })
  if (exchange.method !== 'HEAD') await exchange.write(body)
  exchange.end()
}

export const sendSignedHead = (call: HttpCall): Promise<void> =>
  sendText(call, () => call.store.signHead())

export function sendEventProof(call: HttpCall): Promise<void> {
  const [position, size] = [needed(call.parameters, 'position'), countOf(call.parameters, 'size')]
  return sendText(call, () => call.store.proveEvent(position, size))
}

export function sendConsistencyProof(call: HttpCall): Promise<void> {
  const [from, to] = [needed(call.parameters, 'from'), needed(call.parameters, 'to')]
  return sendText(call, async () =>
    (await call.store.proveConsistency(from, to)).map((hash) => `${hash}\n`).join(''),
  )
}
