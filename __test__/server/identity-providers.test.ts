// The recipes of docs/reference/identity-providers.md, with tokens of each provider's shape from a local signer.
import { readFileSync } from 'node:fs'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { startCommand } from '../helpers/command.js'
import { temporaryFolder } from '../helpers/stores.js'
import { bearer, collected, eventually, replaceFile, served } from './servers.js'
import { fileWith, providerKey, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 90_000 })

const RECIPES = readFileSync(
  new URL('../../docs/reference/identity-providers.md', import.meta.url),
  'utf8',
)
const CLAIM = { right: 'append', entity: { prefix: 'acme/' } }
const TEXT = JSON.stringify(CLAIM)
const REFUSED = { right: null, reason: expect.stringContaining('The signed token is refused') }
const LIMITED = { right: 'append', isLimited: true }
const [rsa, ec] = [providerKey('RS256'), providerKey()]
const KEY_SET = JSON.stringify({
  keys: [
    { ...providerKey('RS256').jwk, use: 'enc', alg: 'RSA-OAEP' },
    { ...rsa.jwk, use: 'sig', x5t: 'thumbprint', issuer: 'any' },
    { ...ec.jwk, alg: 'ES256', key_ops: ['verify'], ext: true },
  ],
})
const SUPABASE = {
  iss: 'https://PROJECT.supabase.co/auth/v1',
  aud: 'authenticated',
  role: 'authenticated',
}

/** The claims that all tokens of a provider have, and the ways in which it adds ours. */
const PROVIDERS: Record<string, { usual: object; claims: object[]; flags?: string[] }> = {
  Auth0: {
    usual: {
      iss: 'https://TENANT.auth0.com/',
      aud: ['https://events.example.org', 'https://TENANT.auth0.com/userinfo'],
      scope: 'openid',
    },
    claims: [{ 'https://example.org/tetralog': CLAIM }],
  },
  Keycloak: {
    usual: {
      iss: 'https://HOST/realms/REALM',
      aud: ['events', 'account'],
      typ: 'Bearer',
      azp: 'shop',
    },
    claims: [{ tetralog: CLAIM }, { tetralog: TEXT }],
  },
  'Entra ID': {
    usual: {
      iss: 'https://login.microsoftonline.com/TENANT_ID/v2.0',
      aud: 'CLIENT_ID',
      ver: '2.0',
    },
    claims: [
      { tetralog: TEXT },
      {
        tetralog: [TEXT],
        iss: 'https://sts.windows.net/TENANT_ID/',
        aud: 'api://events',
        ver: '1.0',
      },
    ],
    flags: ['--jwt-issuer', 'https://sts.windows.net/TENANT_ID/', '--jwt-audience', 'api://events'],
  },
  Cognito: {
    usual: {
      iss: 'https://cognito-idp.REGION.amazonaws.com/POOL_ID',
      aud: undefined,
      client_id: 'APP_CLIENT_ID',
      token_use: 'access',
    },
    claims: [{ tetralog: TEXT }, { tetralog: CLAIM }],
  },
  Supabase: {
    usual: { ...SUPABASE, user_metadata: { tetralog: { right: 'admin' } } },
    claims: [{ app_metadata: { provider: 'email', tetralog: CLAIM } }],
  },
}

test.each(Object.entries(PROVIDERS))(
  'the recipe for %s lets in its tokens with the claim, and no others',
  { tags: 'slow' },
  async (name, provider) => {
    const [, recipe = ''] = new RegExp(`### ${name}\n[^]*?\`\`\`text\n([^\`]*)`).exec(RECIPES) ?? []
    const flags = recipe.trim().split(/\s+/)
    flags[flags.indexOf('--jwks') + 1] = fileWith(KEY_SET)
    const words = [
      'serve',
      temporaryFolder(),
      '--create',
      '--port',
      '0',
      ...flags,
      ...(provider.flags ?? []),
    ]
    const { process: child } = startCommand(words)
    onTestFinished(() => void child.kill('SIGKILL'))
    const [printed, logged] = [child.stdout, child.stderr].map((one) =>
      collected(one as NodeJS.ReadableStream),
    )
    const { url } = await eventually(() => JSON.parse(printed?.() ?? ''))
    const sessionOf = async (claims: object) => {
      const token = (name === 'Supabase' ? ec : rsa).sign({
        tetralog: undefined,
        sub: 'ada',
        ...provider.usual,
        ...claims,
      })
      return (await fetch(`${url}/session`, { headers: bearer(token) })).json()
    }
    expect(await sessionOf({})).toEqual(REFUSED)
    for (const claims of provider.claims) {
      expect(await sessionOf(claims)).toEqual(LIMITED)
      for (const other of [
        { iss: 'other' },
        { aud: 'other' },
        { aud: undefined, client_id: 'other' },
      ])
        expect(await sessionOf({ ...claims, ...other })).toEqual(REFUSED)
    }
    expect(logged?.()).not.toContain('SERVER_FILE')
  },
)

describe('a provider that signs with the secret', () => {
  const jwt = () => ({
    secret: fileWith(SECRET),
    issuer: SUPABASE.iss,
    audience: SUPABASE.aud,
    claim: 'app_metadata.tetralog',
  })
  const app_metadata = { tetralog: CLAIM }

  test.each([false, true])(
    'needs its audience and its claim; beside a key set: %s',
    async (hasKeys) => {
      const { call } = await served({
        jwt: { ...jwt(), ...(hasKeys && { jwks: fileWith(KEY_SET) }) },
      })
      const answerTo = async (claims: object) => {
        const { status, json } = await call('/events/count', {
          headers: bearer(signed({ tetralog: undefined, ...claims })),
        })
        return json.detail ?? status
      }
      expect(await answerTo({ ...SUPABASE, app_metadata })).toBe(200)
      expect(await answerTo(SUPABASE)).toContain('lacks the claim "app_metadata.tetralog"')
      expect(await answerTo({ ...SUPABASE, tetralog: CLAIM })).toContain('but has "tetralog"')
      expect(await answerTo({ ...SUPABASE, app_metadata, aud: 'anon' })).toContain(
        '"aud" is "anon"',
      )
      expect(await answerTo({ app_metadata, iss: 'other' })).toContain('refused')
      expect(await answerTo({ ...SUPABASE, iss: `${SUPABASE.iss}/` })).toContain('"iss"')
      expect(await answerTo({ tetralog: CLAIM })).toEqual(
        hasKeys ? 200 : expect.stringContaining('"iss"'),
      )
    },
  )
})

test('a token of Entra ID is revoked by its uti', async () => {
  const tokens = fileWith('')
  const { call } = await served({
    tokens,
    jwt: { jwks: fileWith(KEY_SET), issuer: 'a', audience: 'b' },
  })
  const headers = bearer(rsa.sign({ iss: 'a', aud: 'b', jti: undefined, uti: 'lost' }))
  expect((await call('/events', { headers })).status).toBe(200)
  replaceFile(tokens, 'revoked lost\n')
  await eventually(async () => expect((await call('/events', { headers })).status).toBe(401))
})
