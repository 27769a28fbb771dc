// Makes a store's uploads wait for those of its vault, so that a restored vault has the key for every restored event.
// Only the thread that opened the store has the vault, and the bucket's thread may not be its direct child, so the two
// use a BroadcastChannel.
import { BroadcastChannel } from 'node:worker_threads'
import { type ErrorData, fromData, toData } from '../../core/errors/error-data.js'
import { bucketReason } from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { randomUUID } from '../../core/loop/platform.js'

interface UploadReply {
  readonly id: string
  readonly error?: ErrorData
}

export interface VaultChannel {
  readonly name: string
  close(): void
}

/** Calls `upload` for each request, and replies when it has settled. The channel does not keep the process alive. */
export function openVaultChannel(upload: () => Promise<void>): VaultChannel {
  const name = `tetralog vault ${randomUUID()}`
  const channel = new BroadcastChannel(name).unref()
  let isOpen = true
  channel.onmessage = async ({ data: id }) => {
    if (typeof id !== 'string') return
    const answer: UploadReply = await upload().then(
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
  const answered = new Promise<UploadReply>((resolve) => {
    channel.onmessage = ({ data }) =>
      (data as UploadReply).id === id && resolve(data as UploadReply)
  })
  try {
    channel.postMessage(id)
    const { error } = await unlessAborted(answered, signal)
    if (error === undefined) return
    const message = `Uploads wait until the vault is uploaded. ${error.message}`
    // A conflict in the vault's bucket must not be reported as a conflict of this store.
    const reason = bucketReason(error) === 'refused' ? 'refused' : 'unreachable'
    throw fromData({ code: 'ERR_BUCKET', message, reason, retryable: reason === 'unreachable' })
  } finally {
    channel.close()
  }
}
