import { PERMISSIONS } from '../../base/permissions.js'
import { randomUUID, stringifyJson } from '../../base/platform.js'
import { checkClaim } from '../../server/core/claim.js'
import { hidePath, secretsIn } from '../../server/core/signing-keys.js'
import { readTexts } from '../../server/core/watched-files.js'
import { command, UsageError } from '../command.js'
import { FILTERS, filterOf, secondsOf } from '../filters.js'
import { withFlag } from '../flag-names.js'

export const token = command({
  summary: 'print a signed token (JWT) for a server',
  usage: '',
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
  examples: ["tetralog token --jwt-secret secret --right read --entity 'acme/*' --expires 1h"],
  notes: `The filters limit the token to the matching events. To revoke it, add the line 'revoked JTI' to the
server's token file, where JTI is the id that --json prints.`,
  manual: ['docs/guides/authentication.md'],
  async run({ values, terminal }) {
    const { 'jwt-secret': path, right = 'read', expires = '1h', subject = 'tetralog' } = values
    if (path === undefined)
      throw new UsageError('--jwt-secret is missing: pass the file with the secret')
    const seconds = secondsOf(expires) ?? 0
    const expiresAt = new Date((Math.ceil(Date.now() / 1000) + seconds) * 1000)
    if (seconds === 0 || Number.isNaN(expiresAt.getTime()))
      throw new UsageError(
        `--expires must be a duration like '90s', '15m', '1h' or '7d', not '${expires}'`,
      )
    const tetralog = { right, ...filterOf(values) }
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
