// Defines which releases may share a directory. The writer and the joining process both check the other's version,
// because a release that is too old has no such check.
import { fromData } from '../../base/error-data.js'

/** The RPC version of 0.2.0. Earlier releases lack checks that all processes of a shared directory must make. */
export const OLDEST_SHARING_VERSION = 4

/** The error for both sides. `older` names the process that runs 0.1.0, from the viewpoint of the message's reader. */
export function tooOldToShare(path: string, older: string): Error {
  const message = `${path}: ${older} runs Tetralog 0.1.0, which cannot share a directory with 0.3.0 or later: upgrade all processes to 0.2.0 first, or stop those with 0.1.0 and start them with the new release.`
  return fromData({ code: 'ERR_FORMAT', message, path })
}
