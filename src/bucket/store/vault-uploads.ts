// Uploads a vault whenever a store that depends on it is about to upload.

import type { StoreContext } from '../../core/context.js'
import { bucketReason, hasCode } from '../../core/errors/errors.js'
import { newestPosition } from '../../core/read/session.js'
import { uploadStore } from './upload.js'
import { openVaultChannel, type VaultChannel } from './vault-channel.js'

export function serveVaultUploads(vault: StoreContext): VaultChannel {
  let uploaded = Number.NaN
  const upload = async (): Promise<void> => {
    // Skip an unchanged vault: most writes need no new key, and each upload costs a request.
    const head = await newestPosition(vault.session)
    if (head === uploaded) return
    await uploadStore(vault).catch((error: unknown) => {
      const hasNoBucket = bucketReason(error) === 'unconfigured'
      // A client that is not allowed to upload the vault cannot create keys in it either.
      if (!hasNoBucket && !hasCode(error, 'ERR_FORBIDDEN')) throw error
    })
    uploaded = head
  }
  // A vault that closes before its store creates no more keys, so its final upload satisfies all later requests.
  let last: Promise<void> | undefined
  const unregister = vault.shutdown.add('projections', () => {
    last = upload()
    return last
  })
  const { name, close } = openVaultChannel(() => last ?? upload())
  return {
    name,
    close() {
      unregister()
      close()
    },
  }
}
