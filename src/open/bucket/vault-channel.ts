// Makes a store's uploads wait for those of its vault, so that a restored vault has the key of every restored event. Only the
// thread that has opened the store knows the vault, and the bucket's thread may be two threads away, so they meet on a channel.
import { randomUUID } from 'node:crypto'
import { BroadcastChannel } from 'node:worker_threads'
import { type ErrorData, fromData, toData } from '../../base/error-data.js'
import { bucketReason } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'

interface Answer {
  readonly id: string
  readonly error?: ErrorData
}

export interface VaultChannel {
  readonly name: string
  close(): void
}

/** Answers each request when `upload` has settled. It keeps no process alive. */
export function openVaultChannel(upload: () => Promise<void>): VaultChannel {
  const name = `tetralog vault ${randomUUID()}`
  const channel = new BroadcastChannel(name).unref()
  let isOpen = true
  channel.onmessage = async ({ data: id }) => {
    if (typeof id !== 'string') return
    const answer: Answer = await upload().then(
      () => ({ id }),
      (error: unknown) => ({ id, error: toData(error) }),
    )
    if (isOpen) channel.postMessage(answer)
  }
  return {
    name,
    close() {
      isOpen = false
      channel.close()
    },
  }
}

export async function askVault(name: string, signal: AbortSignal): Promise<void> {
  const [channel, id] = [new BroadcastChannel(name), randomUUID()]
  const answered = new Promise<Answer>((resolve) => {
    channel.onmessage = ({ data }) => (data as Answer).id === id && resolve(data as Answer)
  })
  try {
    channel.postMessage(id)
    const { error } = await unlessAborted(answered, signal)
    if (error === undefined) return
    const message = `Uploads wait until the vault is uploaded. ${error.message}`
    // The vault's conflict with another writer is none of this store.
    const reason = bucketReason(error) === 'refused' ? 'refused' : 'unreachable'
    throw fromData({ code: 'ERR_BUCKET', message, reason, retryable: reason === 'unreachable' })
  } finally {
    channel.close()
  }
}
