// What Kubernetes does with the manual's Deployment: it runs that command in pods, and restarts those that fail that probe.
// @module-tag slow
import { chmodSync, copyFileSync, globSync, readFileSync } from 'node:fs'
import { get } from 'node:https'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { freePort, hasPostgres, startPostgres } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { startServe } from '../server/serve-process.js'
import { certificate, TOKENS, tokensFile } from '../server/servers.js'
import { WAIT } from './homes.js'
import { entitiesOf, event } from './with-rows.js'

const testTimeout = 180_000
vi.setConfig({ testTimeout })

const manual = readFileSync(new URL('../../docs/reference/hosting.md', import.meta.url), 'utf8')
const found = (pattern: RegExp): string => pattern.exec(manual)?.[1] ?? expect.fail(`no ${pattern}`)

async function deploy(url: string) {
  const files = certificate()
  const secrets = dirname(tokensFile())
  copyFileSync(files.cert, join(secrets, 'tls.crt'))
  copyFileSync(files.key, join(secrets, 'tls.key'))
  const ca = readFileSync(files.cert, 'utf8')
  const args = (found(/args:\n((?: +- .*\n)+)/).match(/--.*/g) ?? []).map((word) =>
    word.replace('/secrets', secrets).replace('0.0.0.0', '127.0.0.1'),
  )

  /** Starts a container. One that is restarted gets the `emptyDir` of the one before. */
  return async (emptyDir = temporaryFolder()) => {
    const port = await freePort()
    chmodSync(emptyDir, 0o777)
    vi.stubEnv('TMPDIR', emptyDir).stubEnv('TETRALOG_JOURNAL', url)
    const process = startServe([...args, `--port=${port}`], testTimeout)
    vi.unstubAllEnvs()
    const passes = (probe: string) =>
      new Promise<boolean>((resolve) => {
        const path = found(new RegExp(`${probe}Probe:\\s+httpGet: { path: (\\S+),`))
        const options = { host: '127.0.0.1', servername: 'localhost', port, path, ca, agent: false }
        get(options, (answer) => resolve(answer.resume().statusCode === 200)).on('error', () =>
          resolve(false),
        )
      })
    async function call<T>(work: (store: Store) => Promise<T>): Promise<T> {
      await expect.poll(() => passes('startup'), WAIT).toBe(true)
      await using store = await Store.connect(`https://localhost:${port}`, {
        token: TOKENS.admin,
        ca,
      })
      return await work(store)
    }
    return { ...process, emptyDir, passes, call }
  }
}

test.runIf(hasPostgres)("the manual's Deployment needs nothing but its database", async () => {
  const postgres = await startPostgres()
  onTestFinished(postgres.stop)
  const url = postgres.connectionString
  const startPod = await deploy(url)
  const early = await startPod()
  await expect.poll(() => early.logs('failed'), WAIT).toMatchObject([{ reason: 'missing' }])
  const creating = found(/^npx tetralog (.*) < \/dev\/null$/m).replace('"$TETRALOG_JOURNAL"', url)
  expect(await tetralog(creating.split(' '))).toMatchObject({ code: 0 })

  const [killed, stopped] = [await startPod(), await startPod()]
  await killed.call((store) => store.append(event('a')))
  await stopped.call((store) => store.append(event('b')))
  await killed.stop('SIGKILL')
  expect(await stopped.stop('SIGTERM')).toMatchObject({ code: 0 })
  const pod = await startPod()
  expect(await pod.call(entitiesOf)).toEqual(['a', 'b'])

  await postgres.primary.kill()
  const problem = () => pod.call(async (store) => (await store.stats()).cluster?.problem?.reason)
  await expect.poll(problem, WAIT).toBe('away')
  expect([await pod.passes('readiness'), await pod.passes('liveness')]).toEqual([true, true])
  await postgres.primary.start()
  await expect.poll(problem, WAIT).toBeUndefined()

  const [last] = await postgres.query("SELECT max(n) FROM tetralog_journal WHERE name = 'events'")
  await pod.call((store) => store.append(event('lost')))
  await postgres.query("DELETE FROM tetralog_journal WHERE name = 'events' AND n > $1", [last?.max])
  await expect.poll(() => pod.passes('liveness'), WAIT).toBe(false)
  expect(await pod.passes('readiness')).toBe(false)
  await pod.stop('SIGTERM')
  const [kept = ''] = globSync(join(pod.emptyDir, '*/store'))
  const restarted = await startPod(pod.emptyDir)
  await restarted.call((store) => store.append(event('c')))
  expect(await restarted.call(entitiesOf)).toEqual(['a', 'b', 'c'])
  expect(await restarted.call((store) => store.problems())).toContainEqual({
    code: 'COPY_SET_ASIDE',
    message: expect.stringContaining(kept),
  })
  await using copy = await Store.open(kept, { readOnly: true })
  expect(await copy.version('lost')).toBe(0)
})
