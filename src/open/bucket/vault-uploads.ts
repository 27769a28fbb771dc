// Uploads a vault on behalf of a store that relies on it.
import { bucketReason, hasCode } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import { newestPosition } from '../../log/read/session.js'
import { uploadStore } from '../../log/upload.js'
import { openVaultChannel, type VaultChannel } from './vault-channel.js'

export function serveVaultUploads(vault: StoreContext): VaultChannel {
  let [uploaded, hasWarned] = [Number.NaN, false]
  const upload = async (): Promise<void> => {
    // Most writes need no new key, and each confirmation costs a request.
    const head = await newestPosition(vault.session)
    if (head === uploaded) return
    await uploadStore(vault).catch((error: unknown) => {
      const isWithout = bucketReason(error) === 'unconfigured'
      // Whoever may not upload the vault does not make its keys either.
      if (!isWithout && !hasCode(error, 'ERR_FORBIDDEN')) throw error
      if (isWithout && !hasWarned && !vault.session.isRemote) warnOfLocalVault()
      hasWarned = true
    })
    uploaded = head
  }
  // A vault that closes before its store makes no more keys, so its last upload answers all later requests.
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

function warnOfLocalVault(): void {
  warn(
    'TETRALOG_BUCKET',
    'The store has a bucket, but its vault has none. If the machine is lost, no encrypted event can be read again: give the vault a bucket of its own, with another prefix.',
  )
}
