// The credentials that sign requests to S3. Only `auth=aws` loads AWS's provider, which may contact a metadata service.
import type { BucketCredentials } from '../../types/index.js'
import type { S3Location } from '../location.js'
import { Refusal } from './retries.js'

/** With `forceRefresh`, credentials that have not expired are looked up again too. */
export type CredentialSource = (options: { forceRefresh: boolean }) => Promise<BucketCredentials>

export async function credentialSourceOf({
  credentials,
  region,
}: S3Location): Promise<CredentialSource> {
  if (credentials !== 'aws') return async () => credentials
  const { defaultProvider } = await import('@aws-sdk/credential-provider-node').catch(() => {
    const command = 'npm install @aws-sdk/credential-provider-node'
    throw new Refusal(
      `auth=aws needs another package: run '${command}' where tetralog is installed`,
    )
  })
  // It caches credentials until shortly before they expire. `ignoreCache` is about the files that it reads them from.
  const provider = defaultProvider({ ignoreCache: true, parentClientConfig: { region } })
  return (options) =>
    provider(options).catch((error: Error) => {
      // Not its message, which can quote the command line and the output of a credential process.
      const problem = `auth=aws found no credentials (${error.name})`
      throw new Refusal(`${problem}: check the IAM role, or the profile that AWS_PROFILE names`)
    })
}
