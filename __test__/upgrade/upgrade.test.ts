// A rolling upgrade from real builds of earlier releases. `node scripts/build-release.mjs` makes them, and so does `npm run test:all`.
// @module-tag releases

import { execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { folderOf, isBuilt, UPGRADED_FROM } from '../../scripts/build-release.mjs'
import { atEnd } from '../helpers/cleanup.js'
import {
  freePort,
  hasNats,
  hasPostgres,
  startNats,
  startPostgres,
} from '../helpers/journal-servers.js'
import { keys } from '../helpers/keys.js'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { stop } from '../rpc/processes.js'
import { hasNginx, startNginx } from '../server/documented.js'
import { eventually, TOKENS, tokensFile } from '../server/servers.js'

vi.setConfig({ testTimeout: 180_000 })

const NEW = fileURLToPath(new URL('../..', import.meta.url))
type Release = 'old' | 'new'

/** The releases with the version 0.1.0. They cannot share a directory or a cluster with this one. */
const TOO_OLD = ['57575247', 'c4ead1f1']

const packageOf = (commit: string, release: Release) => (release === 'old' ? folderOf(commit) : NEW)

const memberOf = (commit: string) => (release: Release) =>
  startMember(release, packageOf(commit, release))

const commandOf =
  (commit: string) =>
  (release: Release, ...args: string[]) =>
    promisify(execFile)(process.execPath, [
      join(packageOf(commit, release), 'dist/src/cli/main.js'),
      ...args,
    ])

/** Starts a process of a release. Returns the function that runs a command of member.mjs there. */
function startMember(release: Release, folder: string) {
  const child = fork(new URL('member.mjs', import.meta.url), [folder], {
    execArgv: ['--disable-warning=TETRALOG_JOURNAL_UNSAFE'],
  })
  const exited = once(child, 'exit')
  atEnd(() => (child.kill('SIGKILL') ? exited : Promise.resolve()))
  const run = async (...command: unknown[]): Promise<string> => {
    child.send(command)
    const [answer] = await Promise.race([once(child, 'message'), exited])
    if (answer?.error !== undefined || typeof answer !== 'object' || answer === null)
      throw new Error(`${release} at ${command[0]}: ${answer?.error ?? 'it has ended'}`)
    return answer.result
  }
  return Object.assign(run, { process: child })
}

const portOf = (url: string): number => Number(new URL(url).port)
const PAIRS: [Release, Release][] = [
  ['old', 'new'],
  ['new', 'old'],
]

/** Runs a test over each kind of journal. It gets the function that starts a node and its server. */
function testNodes(
  commit: string,
  claim: string,
  work: (start: ReturnType<typeof clusterOf>) => Promise<void>,
): void {
  test.runIf(hasPostgres)(`nodes over PostgreSQL ${claim}`, async () => {
    const postgres = await startPostgres()
    onTestFinished(() => postgres.stop())
    await work(clusterOf(commit, { name: 'upgrade', connectionString: postgres.connectionString }))
  })

  test.runIf(hasNats)(`nodes over NATS ${claim}`, async () => {
    const nats = await startNats()
    onTestFinished(() => nats.stop())
    await work(clusterOf(commit, { name: 'upgrade', servers: nats.servers }))
  })
}

function clusterOf(commit: string, journal: object) {
  const tokens = tokensFile()
  return async (release: Release, folder = temporaryFolder()) => {
    const [run, relay] = [memberOf(commit)(release), await relayTo(undefined)]
    await run('open', folder, { journal, link: { url: relay.url, token: TOKENS.admin } })
    relay.target = portOf(await run('serve', tokens))
    return { run, folder, url: relay.url }
  }
}

describe.each(UPGRADED_FROM)('beside the release %s', (commit) => {
  const member = memberOf(commit)
  beforeEach(({ skip }) => skip(!isBuilt(commit)))

  test('its stores and backups open whole, and it can open them again afterwards', async () => {
    const [older, newer, folder, backup] = [
      member('old'),
      member('new'),
      temporaryFolder(),
      temporaryFolder(),
    ]
    await older('open', folder)
    await older('write', 'a')
    await older('backup', backup)
    await older('close')
    for (const path of [folder, backup]) {
      await newer('open', path, { shared: true })
      await newer('check', ['a'])
      await newer('write', 'b')
      await newer('close')
      await older('open', path)
      await older('check', ['a', 'b'])
      await older('close')
    }
  })

  test.each([...PAIRS, ['new', 'new'] as [Release, Release]])(
    'many events that a %s client has parked are all handled by a %s one, through a server of either release',
    async (from, to) => {
      for (const release of ['old', 'new'] as const) {
        const [server, first, second] = [member(release), member(from), member(to)]
        await server('open', temporaryFolder())
        const url = await server('serve', tokensFile())
        for (const client of [first, second]) await client('connect', url, TOKENS.admin)
        expect(await first('parkMany', 1200)).toBe(1200)
        expect(await second('parkMany', 1200)).toBe(1200)
        expect(await first('handleParked')).toBe(2400)
      }
    },
  )

  test('what it does to the parked events of a stopped consumer is noticed', async () => {
    const [older, newer, folder] = [member('old'), member('new'), temporaryFolder()]
    const inTurn = async (run: typeof older, ...commands: unknown[][]) => {
      await run('open', folder)
      let result: unknown
      for (const command of commands) result = await run(...command)
      await run('close')
      return result
    }
    await inTurn(newer, ['parkMany', 1000])
    await inTurn(older, ['consumers', 'retry', 'jobs'])
    expect(await inTurn(newer, ['handleWaiting'])).toBe(1000)

    await inTurn(newer, ['parkMany', 1])
    await inTurn(older, ['call', 'delete', 'job:0'], ['call', 'compact'])
    const info = await inTurn(newer, ['call', 'compact'], ['consumers', 'get', 'jobs'])
    expect(info).toMatchObject({ parked: 0 })
    expect(info).not.toHaveProperty('error')
  })

  test.each(PAIRS)(
    'clients of both go on when the %s server gives way to the %s one',
    async (from, to) => {
      const [folder, tokens, relay] = [temporaryFolder(), tokensFile(), await relayTo(undefined)]
      const clients = [member('old'), member('new')]
      const names: string[] = []
      for (const release of [from, to]) {
        const server = member(release)
        await server('open', folder)
        relay.target = portOf(await server('serve', tokens))
        for (const client of clients) {
          if (release === from) await client('connect', relay.url, TOKENS.admin)
          names.push(`n${names.length}`)
          await client('write', names.at(-1))
        }
        for (const client of clients) await client('check', names)
        await server('close')
      }
    },
  )

  test.each(
    (TOO_OLD.includes(commit) ? ['connect'] : ['connect', 'open']).flatMap((how) =>
      PAIRS.flatMap(([writer, slow]) => [
        [writer, slow, how] as const,
        [writer, writer, how] as const,
      ]),
    ),
  )(
    'with a writer that is %s, a slow command that is %s gets its turn beside fast ones of the other release: %s',
    async (writer, release, how) => {
      const [server, folder] = [member(writer), temporaryFolder()]
      await server('open', folder, { shared: true })
      const given =
        how === 'open'
          ? [folder, { shared: true }]
          : [await server('serve', tokensFile()), TOKENS.admin]
      const [slow, fast] = [member(release), member(release === 'old' ? 'new' : 'old')]
      for (const one of [slow, fast]) await one(how, ...given)
      const seen = await Promise.all([slow('compete', 5, 40), fast('compete', 100, 2)])
      expect(
        seen
          .flat()
          .map(Number)
          .sort((a, b) => a - b),
      ).toEqual([...Array(105).keys()])
    },
  )

  test.runIf(hasNginx).each(['old', 'new'] as const)(
    'clients of both read much from the %s server through nginx',
    async (release) => {
      const [server, port] = [member(release), await freePort()]
      await server('open', temporaryFolder())
      await server('fill', 2000)
      const cert = startNginx(`127.0.0.1:${port}`, portOf(await server('serve', tokensFile())))
      const options = { ca: readFileSync(cert, 'utf8') }
      for (const client of [member('old'), member('new')]) {
        await eventually(() => client('connect', `https://localhost:${port}`, TOKENS.read, options))
        await client('read', 2000)
      }
    },
  )
})

describe.each(UPGRADED_FROM.filter((commit) => !TOO_OLD.includes(commit)))(
  'a rolling upgrade from the release %s',
  (commit) => {
    const member = memberOf(commit)
    beforeEach(({ skip }) => skip(!isBuilt(commit)))

    test.each(PAIRS)(
      'processes share a directory whose writer is %s, and then %s',
      async (from, to) => {
        const [first, second, folder] = [member(from), member(to), temporaryFolder()]
        for (const one of [first, second]) await one('open', folder, { shared: true })
        await first('write', 'a')
        await second('write', 'b')
        await first('check', ['a', 'b'])
        await first('close')
        await second('check', ['a', 'b'])
        await first('open', folder, { shared: true })
        await first('write', 'c')
        await second('check', ['a', 'b', 'c'])
        await commandOf(commit)(from, 'append', folder, 'command', 'ran')
        expect(await second('count', { entity: 'command' })).toBe(1)
      },
    )

    testNodes(commit, 'are upgraded one at a time', async (start) => {
      const [first, second] = [await start('old'), await start('old')]
      const [older, newer] = [member('old'), member('new')]
      await first.run('write', 'a')
      await second.run('close')
      const upgraded = await start('new', second.folder)
      await older('connect', [upgraded.url, first.url], TOKENS.admin)
      await newer('connect', [first.url, upgraded.url], TOKENS.admin)
      const writers = { b: upgraded.run, c: first.run, d: older, e: newer }
      for (const [name, run] of Object.entries(writers)) await run('write', name)
      await first.run('check', [...'abcde'])
      await first.run('close')
      await newer('write', 'f')
      // One that has only the journal.
      for (const run of [upgraded.run, older, (await start('new')).run])
        await run('check', [...'abcdef'])
    })
  },
)

describe.each(TOO_OLD)('the release %s, whose version is 0.1.0', (commit) => {
  const member = memberOf(commit)
  beforeEach(({ skip }) => skip(!isBuilt(commit)))

  test.each(PAIRS)(
    'once the writer is %s, %s processes and commands are told how to upgrade, and lose nothing',
    async (from, other) => {
      const [writer, first, second] = [member(from), member(other), member(other)]
      const folder = temporaryFolder()
      for (const one of [first, second]) await one('open', folder, { shared: true })
      await second('write', 'a')
      await second('consume', 'running')
      // It must not take the lock itself.
      await stop(second)
      await first('close')
      await writer('open', folder, { shared: true })
      second.process.kill('SIGCONT')

      const older = from === 'old' ? `the writer, process ${writer.process.pid},` : 'this process'
      const advice = `${older} runs Tetralog 0.1.0, .* upgrade all processes to 0.2.0 first`
      const refusal = new RegExp(`ERR_FORMAT .*${advice}`)
      await expect(second('consumed')).rejects.toThrow(refusal)
      for (const method of ['append', 'appendSync'])
        await expect(second('call', method, { entity: 'refused', fact: 'f' })).rejects.toThrow(
          refusal,
        )
      await expect(first('open', folder, { shared: true })).rejects.toThrow(refusal)
      await expect(
        commandOf(commit)(other, 'append', folder, 'refused', 'f'),
      ).rejects.toMatchObject({
        code: 1,
        stderr: expect.stringMatching(advice),
      })

      await writer('write', 'b')
      await writer('close')
      await second('write', 'c')
      await second('check', ['a', 'b', 'c'])
      expect(await second('count', { entity: 'refused' })).toBe(0)
    },
  )

  testNodes(commit, 'are upgraded all at once', async (start) => {
    const [first, older, newer] = [await start('old'), member('old'), member('new')]
    await first.run('write', 'a')
    await newer('connect', first.url, TOKENS.admin)
    await newer('write', 'b')
    await newer('close')
    await first.run('close')
    // The second has only the journal.
    const [upgraded, added] = [await start('new', first.folder), await start('new')]
    await older('connect', [upgraded.url, added.url], TOKENS.admin)
    await older('write', 'c')
    await upgraded.run('check', [...'abc'])
    await upgraded.run('close')
    for (const run of [added.run, older]) await run('check', [...'abc'])
  })

  test('it is refused a consumer with timers, and leaves them as they are', async () => {
    const [older, newer, folder] = [member('old'), member('new'), temporaryFolder()]
    const due = { afterMs: 86_400_000 }
    await newer('open', folder)
    await newer('fill', 100)
    expect(await newer('schedule', 'one', { due })).toBe(100)
    expect(await newer('schedule', 'many', { due, distribute: true })).toBe(100)
    await newer('close')
    await older('open', folder)
    await older('call', 'delete', 'e0')
    await older('call', 'compact')
    for (const name of ['one', 'many'])
      await expect(older('schedule', name)).rejects.toThrow('timers, which need a newer release')
    await expect(older('receive', 'many')).rejects.toThrow()
    await newer('connect', await older('serve', tokensFile()), TOKENS.admin)
    for (const options of [{ due }, { due, distribute: true }])
      await expect(newer('schedule', 'other', options)).rejects.toThrow(/older version.*upgrade it/)
    await newer('close')
    await older('close')
    await newer('open', folder)
    expect(await newer('schedule', 'one', { due })).toBe(100)
  })

  test('as a server it is refused for a number that it would round', async () => {
    const older = member('old')
    await older('open', temporaryFolder())
    await using client = await Store.connect(await older('serve', tokensFile()), {
      token: TOKENS.admin,
    })
    await client.append({ entity: 'a', fact: 'f', payload: { id: 2 ** 60, small: 7 } })
    await expect(client.delete({ payload: { id: 2n ** 60n + 1n } })).rejects.toThrow(
      /older version.*upgrade it/,
    )
    expect(await client.query({ payload: { small: 7n } }).count()).toBe(1)
  })
})

describe.runIf(isBuilt('57575247'))('the release 57575247, which lacks newer features', () => {
  const member = memberOf('57575247')

  test('it refuses a protected store, but is a client of one', async () => {
    const [older, newer, folder] = [member('old'), member('new'), temporaryFolder()]
    await newer('open', folder, { shared: true, integrity: { keys } })
    await expect(older('open', folder, { readOnly: true })).rejects.toThrow(/version/)
    await expect(older('open', folder, { shared: true })).rejects.toThrow(/to 0.2.0 first/)
    await older('connect', await newer('serve', tokensFile()), TOKENS.admin)
    await older('write', 'a')
    await newer('check', ['a'])
  })

  test('as a writer or a server it is refused for all that needs keys', async () => {
    const [older, newer, folder] = [member('old'), member('new'), temporaryFolder()]
    await older('open', folder, { shared: true })
    const keyed = { shared: true, integrity: { keys } }
    await expect(newer('open', folder, keyed)).rejects.toThrow(/not protected/)
    await newer('connect', await older('serve', tokensFile()), TOKENS.admin)
    await expect(newer('call', 'compact', { rekey: true })).rejects.toThrow(/not protected/)
    const since = `example.com/shop\n0\n${'A'.repeat(43)}=\n\n`
    for (const call of [['signHead'], ['proveConsistency', 0, 0], ['verify', { since }]])
      await expect(newer('call', ...call)).rejects.toThrow(/older version/)
  })

  test('as a server it is refused for globs, ids and times', async () => {
    const [older, newer] = [member('old'), member('new')]
    await older('open', temporaryFolder())
    await newer('connect', await older('serve', tokensFile()), TOKENS.admin)
    const globs = [{ entity: { glob: '*a' } }, { fact: { glob: '*a' } }]
    const commands = [...globs, { id: crypto.randomUUID() }].flatMap((match) => [
      ['count', match],
      ['project', match],
      ['call', 'delete', match],
      ['call', 'append', [{ entity: 'a', fact: 'a' }], { unless: { match } }],
    ])
    for (const command of [...commands, ...globs.map((one) => ['keepOne', one]), ['positionNow']])
      await expect(newer(...command)).rejects.toThrow(/older version.*upgrade it/)
  })

  test.each(['entity', 'fact'])(
    'it warns of a rule with a glob as %s, and hides nothing',
    async (key) => {
      const [older, newer, folder] = [member('old'), member('new'), temporaryFolder()]
      await newer('open', folder)
      await newer('fill', 100)
      await newer('keepOne', { [key]: { glob: '*x' } })
      await newer('close')
      expect(await older('openUntilWarning', folder)).toBe('TETRALOG_RETENTION_FAILED')
      expect(await older('count', {})).toBe(100)
    },
  )
})
