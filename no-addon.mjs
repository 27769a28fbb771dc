// Replaces 'tetralog' in edge runtimes, which cannot load addons. It has the same exports, so that bundling succeeds
// and the user sees this error instead of a missing export.
function refuse() {
  const message =
    "This runtime cannot load Tetralog's addon. Connect to a server with 'tetralog/client', which needs only fetch."
  throw Object.assign(new Error(message), { code: 'ERR_ADDON' })
}

export const {
  clock,
  copyState,
  generateKey,
  generateSigner,
  manualTime,
  PermanentError,
  RetryLater,
  Store,
  TetralogError,
  uuidFrom,
  uuidV7,
  verifyLinks,
} = refuse()
