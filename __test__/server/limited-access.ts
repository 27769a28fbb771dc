// The option `jwt` of a server, and a token for it that reads only some entities.
import { join } from 'node:path'
import { SignJWT } from 'jose'
import { temporaryFolder } from '../helpers/stores.js'
import { replaceFile } from './servers.js'

const SECRET = 'a-secret-of-more-than-thirty-two-bytes'

export async function limitedAccess(entity: string, expires: string | number = '1h') {
  const token = await new SignJWT({ sub: 'tenant', tetralog: { right: 'read', entity } })
    .setProtectedHeader({ alg: 'HS256' })
    .setExpirationTime(expires)
    .sign(Buffer.from(SECRET))
  return { jwt: { secret: replaceFile(join(temporaryFolder(), 'secret'), SECRET) }, token }
}
