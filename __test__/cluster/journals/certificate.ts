// Self-signed certificates for the servers of journals.
import { execFileSync } from 'node:child_process'
import { chownSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** `names` are as in `IP:127.0.0.1`. The files belong to the owner of the folder. */
export function certificateFor(names: string, folder: string): { cert: string; key: string } {
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')]
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=journal'
  const more = ['-addext', `subjectAltName=${names}`, '-out', cert, '-keyout', key]
  execFileSync('openssl', [...request.split(' '), ...more], { stdio: 'ignore' })
  const { uid, gid } = statSync(folder)
  for (const file of [cert, key]) chownSync(file, uid, gid)
  return { cert, key }
}
