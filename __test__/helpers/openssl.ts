// The command `openssl`, with which tests make certificates.
import { spawnSync } from 'node:child_process'

/** LibreSSL, which comes with macOS, does not count, because it makes other certificates from the same arguments. */
export const hasOpenssl = `${spawnSync('openssl', ['version']).stdout}`.startsWith('OpenSSL')
