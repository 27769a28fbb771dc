// The credentials that sign requests to S3. Only `auth=aws` loads AWS's provider, which may contact a metadata service.
import { requireInstalled } from '../../files/installed.js'
import { loadPeers } from '../../files/peers.js'
import type { BucketCredentials } from '../../types/index.js'
import type { S3Location } from '../location.js'
import { Refusal } from './retries.js'

/** Returns credentials. With `forceRefresh`, it looks them up again even if they have not expired. */
export type CredentialSource = (options: { forceRefresh: boolean }) => Promise<BucketCredentials>

const PROVIDER = '@aws-sdk/credential-provider-node'

function checkProvider(): void {
  try {
    loadPeers('auth=aws', { [PROVIDER]: '3.972.97' }, () =>
      requireInstalled('auth=aws', 'needs a package that is not in a bundle').resolve(PROVIDER),
    )
  } catch (error) {
    throw new Refusal((error as Error).message)
  }
}

export async function credentialSourceOf({
  credentials,
  region,
}: S3Location): Promise<CredentialSource> {
  if (credentials !== 'aws') return async () => credentials
  checkProvider()
  // Tools that trace a deployment's files need the name as a literal.
  const { defaultProvider } = await import('@aws-sdk/credential-provider-node')
  // The provider caches credentials until shortly before they expire. `ignoreCache` only makes it reread their files.
  const provider = defaultProvider({ ignoreCache: true, parentClientConfig: { region } })
  return (options) =>
    provider(options).catch((error: Error) => {
      // Omit the error's message, which can quote the command line and output of a credential process.
      const problem = `auth=aws found no credentials (${error.name})`
      throw new Refusal(`${problem}: check the IAM role, or the profile that AWS_PROFILE names`)
    })
}
