// Lets a server's thread ask which subjects are erased. The vault and its keys stay in the program's thread.

import { once } from 'node:events'
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { type ErrorData, fromData, toData } from '../base/error-data.js'
import { erasedAmong } from '../features/encryption/gate.js'
import { ofVault } from '../features/encryption/vault.js'
import type { StoreContext } from '../log/context.js'

interface ErasureRequest {
  readonly subjects: readonly string[]
  readonly reply: MessagePort
}

type ErasureReply = { readonly erased: string[] } | { readonly error: ErrorData }

/** Returns a port for `askErased()`. It closes when the thread that it is transferred to ends. */
export function erasuresPort(vault: StoreContext): MessagePort {
  const { port1, port2 } = new MessageChannel()
  port1.on('message', async ({ subjects, reply }: ErasureRequest) => {
    const answer: ErasureReply = await erasedAmong(vault, subjects).then(
      (erased) => ({ erased }),
      (error: unknown) => ({ error: toData(ofVault(error)) }),
    )
    reply.postMessage(answer)
  })
  port1.unref()
  return port2
}

export async function askErased(port: MessagePort, subjects: readonly string[]): Promise<string[]> {
  const { port1, port2: reply } = new MessageChannel()
  port.postMessage({ subjects, reply } satisfies ErasureRequest, [reply])
  const [answer] = (await once(port1, 'message')) as [ErasureReply]
  port1.close()
  if ('error' in answer) throw fromData(answer.error)
  return answer.erased
}
