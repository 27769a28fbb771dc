// Signs tokens with node:crypto alone, so that the server's library is checked against another implementation.
import { createHmac, createPublicKey, generateKeyPairSync, randomUUID, sign } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { temporaryFolder } from '../helpers/stores.js'
import { replaceFile } from './servers.js'

export const SECRET = 'a-secret-of-more-than-thirty-two-bytes'

export const fileWith = (text: string | Buffer): string =>
  replaceFile(join(temporaryFolder(), 'file'), text)

export const inSeconds = (seconds: number): number => Date.now() / 1000 + seconds

export function jwt(header: object, claims: object, signer: (text: string) => Buffer): string {
  const text = [header, { exp: Math.round(inSeconds(3600)), ...claims }]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${text}.${signer(text).toString('base64url')}`
}

/** Returns the claim with these limits, or for the whole store if there are none. */
export const grant = (right: string, limits: object = {}) => ({
  right,
  ...(!('entity' in limits || 'scope' in limits) && { all: true }),
  ...limits,
})

/** By default, the token may append everything. */
export const signed = (claims: object = {}, secret = SECRET): string =>
  jwt({ alg: 'HS256' }, { sub: 'somebody', tetralog: grant('append'), ...claims }, (text) =>
    createHmac('sha256', secret).update(text).digest(),
  )

export const PROVIDER = { issuer: 'https://issuer.example', audience: 'events' }

export function providerKey(alg: 'ES256' | 'RS256' | 'EdDSA' = 'ES256') {
  const publicKeyEncoding = { type: 'spki', format: 'pem' } as const
  const pem = { publicKeyEncoding, privateKeyEncoding: { type: 'pkcs8', format: 'pem' } } as const
  const { publicKey, privateKey } = {
    ES256: () => generateKeyPairSync('ec', { namedCurve: 'P-256', ...pem }),
    RS256: () => generateKeyPairSync('rsa', { modulusLength: 2048, ...pem }),
    EdDSA: () => generateKeyPairSync('ed25519', pem),
  }[alg]()
  const kid = randomUUID()
  const usual = { iss: PROVIDER.issuer, aud: PROVIDER.audience, tetralog: grant('read') }
  return {
    jwk: { ...createPublicKey(publicKey).export({ format: 'jwk' }), kid },
    sign: (claims?: object, header?: object) =>
      jwt({ alg, kid, ...header }, { ...usual, jti: randomUUID(), ...claims }, (text) =>
        sign(alg === 'EdDSA' ? null : 'sha256', Buffer.from(text), {
          key: privateKey,
          dsaEncoding: 'ieee-p1363',
        }),
      ),
  }
}

/** An identity provider on loopback. While `fault` is set, it answers instead. */
export async function testIssuer(...keys: ReturnType<typeof providerKey>[]) {
  const state = {
    keys,
    requests: 0,
    fault: undefined as ((response: ServerResponse) => void) | undefined,
  }
  const server = createServer((_, response) => {
    state.requests++
    response.setHeader('connection', 'close')
    if (state.fault) state.fault(response)
    else response.end(JSON.stringify({ keys: state.keys.map(({ jwk }) => jwk) }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  const jwks = `http://127.0.0.1:${(server.address() as AddressInfo).port}/keys`
  return Object.assign(state, { jwt: { ...PROVIDER, jwks } })
}

/** The option `jwt` of a server, and a token for it that reads only some entities. */
export const limitedAccess = (entity: string, exp = inSeconds(3600)) => ({
  jwt: { secret: fileWith(SECRET) },
  token: signed({ exp, tetralog: { right: 'read', entity } }),
})
