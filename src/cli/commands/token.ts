import { randomUUID, stringifyJson } from '../../core/loop/platform.js'
import { PERMISSIONS } from '../../core/permissions.js'
import { checkClaim } from '../../server/core/claim.js'
import { readKeptToken } from '../../server/core/generated-token.js'
import { hidePath, secretsIn } from '../../server/core/signing-keys.js'
import { readTexts } from '../../server/core/watched-files.js'
import { command, UsageError } from '../command.js'
import { FILTERS, secondsOf, textFilterOf } from '../filters.js'
import { withFlag } from '../flag-names.js'
import { isStore } from '../stores.js'

export const token = command({
  summary: "print a server's generated token, or sign one (JWT)",
  usage: '[DIR]',
  needsFiles: true,
  options: {
    'jwt-secret': {
      type: 'string',
      once: true,
      value: 'FILE',
      help: 'the secret to sign with, which the server must have too',
    },
    right: {
      type: 'string',
      once: true,
      value: 'PERMISSION',
      help: "'read' (default), 'append' or 'admin'",
      choices: PERMISSIONS,
    },
    entity: FILTERS.entity,
    scope: FILTERS.scope,
    'entity-glob': FILTERS['entity-glob'],
    'scope-glob': FILTERS['scope-glob'],
    all: { type: 'boolean', help: 'let the token cover the whole store' },
    expires: {
      type: 'string',
      once: true,
      value: 'DURATION',
      help: "how long the token is valid, such as '90s', '15m' or '7d'; default: 1h",
    },
    subject: {
      type: 'string',
      once: true,
      value: 'NAME',
      help: "the token's holder ('sub'); default: 'tetralog'",
    },
    json: { type: 'boolean', help: 'also print its expiry, and its id for revoking it' },
  },
  examples: [
    'tetralog token data',
    "tetralog token --jwt-secret secret --right read --entity 'acme/*' --expires 1h",
    'tetralog token --jwt-secret secret --right append --all',
  ],
  notes: `With DIR, it prints the admin token that a server of that store has generated.

A signed token needs filters, which limit it to the matching events, or --all. To revoke it, add the
line 'revoked JTI' to the server's token file, where JTI is the id that --json prints.`,
  manual: ['docs/guides/authentication.md'],
  async run({ args: [directory], values, terminal }) {
    if (directory !== undefined) {
      const option = Object.keys(values).find((name) => name !== 'json')
      if (option !== undefined)
        throw new UsageError(`--${option} is for a signed token: leave out DIR, or --${option}`)
      const kept = await keptTokenOf(directory)
      await terminal.line(values.json ? stringifyJson({ token: kept }) : kept)
      return undefined
    }
    const { 'jwt-secret': path, right = 'read', expires = '1h', subject = 'tetralog' } = values
    if (path === undefined)
      throw new UsageError(
        '--jwt-secret is missing: pass the file with the secret, or DIR for a generated token',
      )
    const seconds = secondsOf(expires) ?? 0
    const expiresAt = new Date((Math.ceil(Date.now() / 1000) + seconds) * 1000)
    if (seconds === 0 || Number.isNaN(expiresAt.getTime()))
      throw new UsageError(
        `--expires must be a duration like '90s', '15m', '1h' or '7d', not '${expires}'`,
      )
    const patterns = textFilterOf(values)
    if (!values.all && Object.values({ ...patterns }).every((one) => one === undefined))
      throw new UsageError(
        'the token covers nothing: pass --entity or --scope, or --all for the whole store',
      )
    const tetralog = { right, all: values.all, ...patterns }
    let secret: Uint8Array
    try {
      checkClaim(tetralog)
      secret = secretsIn((await readTexts([path]).catch(hidePath)).join(), path)[0]
    } catch (error) {
      throw new UsageError(
        withFlag(error, (argument) =>
          argument.replace(/^tetralog\./, '--').replace(/^options\.jwt\./, '--jwt-'),
        ),
      )
    }
    const { SignJWT } = await import('jose')
    const jti = randomUUID()
    const signed = await new SignJWT({ sub: subject, jti, tetralog })
      .setProtectedHeader({ alg: 'HS256', typ: 'JWT' })
      .setIssuedAt()
      .setExpirationTime(expiresAt)
      .sign(secret)
    await terminal.line(values.json ? stringifyJson({ token: signed, jti, expiresAt }) : signed)
    return undefined
  },
})

async function keptTokenOf(directory: string): Promise<string> {
  if (!isStore(directory)) throw new Error(`there is no store in ${directory}`)
  const kept = await readKeptToken(directory)
  if (kept !== undefined) return kept
  throw new Error(
    `${directory} keeps no token: 'tetralog serve' generates one when it starts. With --tokens, signed tokens, --read-only or --keys, it prints its token instead`,
  )
}
