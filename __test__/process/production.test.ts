// Follows the two pages that lead to production, with their own listings and commands, up to a disaster and the restore.
// @module-tag slow
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { expireLease } from '../bucket/buckets.js'
import { hasSeaweed, type Seaweed, startSeaweed } from '../bucket/seaweed.js'
import { atEnd } from '../helpers/cleanup.js'
import { find, freePort, hasPostgres, startPostgres } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { page } from '../server/documented.js'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 90_000 })

const WAIT = { timeout: 60_000 }
const root = fileURLToPath(new URL('../..', import.meta.url))
const hasCurl = find('curl', []) !== undefined

const blocksIn = (text: string) =>
  [...text.matchAll(/^```(\w+)\n([\s\S]*?)^```/gm)].map(([, language, source = '']) => ({
    language,
    source,
  }))

/** Installs a page's listings in a new folder, as on a new machine. */
function install(name: string): string {
  const project = temporaryFolder()
  for (const folder of ['node_modules', 'bin', 'tmp']) mkdirSync(join(project, folder))
  symlinkSync(root, join(project, 'node_modules/tetralog'))
  for (const other of ['pg', '@types'])
    symlinkSync(join(root, 'node_modules', other), join(project, 'node_modules', other))
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
  // Substitutes for npx, which takes the command from an installed package.
  const npx = `#!/bin/sh\nshift\nexec node "${join(root, 'dist/src/cli/main.js')}" "$@"\n`
  writeFileSync(join(project, 'bin/npx'), npx, { mode: 0o755 })
  for (const { language, source } of blocksIn(page(name)))
    if (language === 'typescript')
      writeFileSync(join(project, /^\/\/ (\S+)/.exec(source)?.[1] ?? ''), source)
  return project
}

/** Takes the commands of a page in their order. `variables` replace the values of its first block. */
async function follow(name: string, variables: Record<string, string>) {
  const steps = blocksIn(page(name)).flatMap(({ language, source }, index, all) => {
    const next = all[index + 1]
    return language === 'bash' ? { source, output: next?.language === 'text' && next.source } : []
  })
  expect(steps.shift()?.source.match(/(?<=^export )\w+/gm)).toEqual(Object.keys(variables))
  const ports = [await freePort(), await freePort()]
  const secrets = { ...variables }
  let project = install(name)

  // Nothing is inherited, so no client finds another endpoint, a proxy or other credentials.
  const settings = () => ({
    cwd: project,
    env: {
      ...secrets,
      PATH: [join(project, 'bin'), dirname(process.execPath), process.env.PATH].join(delimiter),
      TMPDIR: join(project, 'tmp'),
      PORT: `${ports[0]}`,
    },
  })
  const withPorts = (source: string) => source.replaceAll(/\b300([01])\b/g, (_, n) => `${ports[n]}`)
  const shell = async (source: string) =>
    (await promisify(execFile)('sh', ['-euc', withPorts(source)], settings())).stdout

  function next(containing: string) {
    const step = steps.shift() ?? expect.fail(`The page ends before ${containing}.`)
    expect(step.source).toContain(containing)
    return step
  }

  async function start(command: string) {
    const source = withPorts(command)
    const port = /PORT=(\d+)/.exec(source)?.[1] ?? ports[0]
    const child = spawn('sh', ['-c', `exec env ${source}`], settings())
    const log = { stdout: '', stderr: '' }
    for (const stream of ['stdout', 'stderr'] as const)
      child[stream].on('data', (chunk) => {
        log[stream] += chunk
      })
    const ended = once(child, 'close')
    const stop = async (signal: NodeJS.Signals) => {
      child.kill(signal)
      return (await ended)[0]
    }
    atEnd(() => stop('SIGKILL'))
    async function ask(path: string, method = 'GET', body: string | null = null) {
      const headers = { Connection: 'close' }
      const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, body, headers })
      return { status: response.status, body: await response.json() }
    }
    const isUp = () => ask('/health').catch(() => child.exitCode !== null)
    await expect.poll(isUp, WAIT).toBeTruthy()
    if (child.exitCode !== null) throw new Error(await ended.then(() => log.stderr))
    return { command, log, stop, ask }
  }

  return {
    steps,
    shell,
    next,
    start,
    /** Runs the next block, and compares its output with the page's. */
    async run(containing: string) {
      const { source, output } = next(containing)
      const printed = await shell(source)
      if (output) expect(printed).toBe(output)
      return printed
    },
    async create() {
      const settings = blocksIn(page('start/tutorial.md')).find((one) => one.language === 'json')
      writeFileSync(join(project, 'tsconfig.json'), settings?.source ?? '')
      expect(await shell(`node "${root}node_modules/typescript/bin/tsc" || true`)).toBe('')
      secrets.MASTER_KEY = await shell(`${next('keygen').source}printf %s "$MASTER_KEY"`)
    },
    /** Only the secrets are left, and the files that were copied elsewhere. */
    loseMachine(...saved: string[]) {
      const lost = project
      project = install(name)
      for (const file of saved) renameSync(join(lost, file), join(project, file))
      rmSync(lost, { recursive: true })
    },
  }
}

// SeaweedFS waits for 15 seconds after its start, so the first test runs meanwhile.
let seaweed: Promise<Seaweed>
beforeAll(() => {
  if (!hasSeaweed) return
  seaweed = startSeaweed()
  return async () => (await seaweed).stop()
})

test.runIf(hasPostgres && hasCurl && find('pg_restore', []))(
  'the replicas survive the loss of all machines and their database (needs PostgreSQL)',
  async () => {
    const postgres = await startPostgres()
    onTestFinished(postgres.stop)
    await postgres.query('CREATE DATABASE shop')
    const reader = await follow('operating/cluster.md', {
      DATABASE_URL: postgres.connectionString.replace(/postgres$/, 'shop'),
    })
    await reader.create()

    const commands = [reader.next('PORT=3000').source, reader.next('PORT=3001').source] as const
    const startBoth = () => Promise.all([reader.start(commands[0]), reader.start(commands[1])])
    const [one, two] = await startBoth()
    await reader.run('DELETE')
    await reader.run('/health')
    await reader.run('pg_dump')

    // One node is enough, also after a crash of the database.
    expect([await one.stop('SIGTERM'), one.log.stderr]).toEqual([0, ''])
    await postgres.primary.restart()
    const names = async () => (await two.ask('/customers')).body
    await expect.poll(names, WAIT).toEqual([{ name: 'Ada' }])
    expect(await two.ask('/customers/3', 'PUT', 'Cy')).toEqual({ status: 200, body: 'done' })
    await expect.poll(names, WAIT).toEqual([{ name: 'Ada' }, { name: 'Cy' }])
    await expect.poll(() => two.log.stdout, WAIT).toContain('Welcome, customer:3')

    await two.stop('SIGKILL')
    reader.loseMachine('shop.dump')
    await postgres.query('DROP DATABASE shop WITH (FORCE)')
    await postgres.query('CREATE DATABASE shop')
    await expect(reader.start(one.command)).rejects.toThrow("reason: 'missing'")

    const restore = reader.next('pg_restore').source
    await reader.shell(restore)
    const [three, forgotten] = await startBoth()
    await reader.run('/customers')
    expect(await three.ask('/customers/4', 'PUT', 'Di')).toEqual({ status: 200, body: 'done' })
    await expect.poll(names, WAIT).toEqual([{ name: 'Ada' }, { name: 'Di' }])
    await expect.poll(async () => (await three.ask('/problems')).body, WAIT).toEqual([])

    // A node that runs through a rollback fails its health check, and a restart cures it.
    expect(await three.stop('SIGTERM')).toBe(0)
    await reader.shell(restore)
    await expect.poll(() => forgotten.ask('/health'), WAIT).toMatchObject({ status: 503 })
    await forgotten.stop('SIGTERM')
    const restarted = await reader.start(forgotten.command)
    expect(await names()).toEqual([{ name: 'Ada' }])
    expect((await restarted.ask('/problems')).body).toContainEqual(
      expect.objectContaining({ code: 'COPY_SET_ASIDE' }),
    )
    expect(await restarted.stop('SIGTERM')).toBe(0)
    expect(reader.steps).toEqual([])
  },
)

test.runIf(hasSeaweed && hasCurl)(
  'the service on one machine survives the loss of that machine (needs weed)',
  async () => {
    const s3 = await seaweed
    const reader = await follow('operating/deployment.md', {
      STORE_BUCKET: 's3://tests/shop',
      VAULT_BUCKET: 's3://tests/shop-vault',
      AWS_ENDPOINT_URL: s3.endpoint,
      AWS_REGION: 'eu-west-1',
      AWS_ACCESS_KEY_ID: s3.credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: s3.credentials.secretAccessKey,
    })
    await expect(reader.start('node server.ts')).rejects.toThrow('ERR_FORMAT')
    await reader.create()

    const first = await reader.start(reader.next('node server.ts').source)
    await reader.run('DELETE')
    await expect.poll(() => first.log.stdout, WAIT).toContain('Welcome, customer:1')
    expect([await first.stop('SIGTERM'), first.log.stderr]).toEqual([0, ''])
    const lost = await reader.start(first.command)
    await reader.run('/health')
    await reader.run('verify')

    // Nothing lies between the last acknowledgement and the disaster.
    await lost.ask('/customers/3', 'PUT', 'Cy')
    await lost.stop('SIGKILL')
    reader.loseMachine()
    for (const prefix of ['shop', 'shop-vault']) await expireLease(s3, prefix)

    expect(await reader.run('--list')).toContain('newest')
    const replacement = await reader.start(reader.next('node server.ts').source)
    await reader.run('/customers/1')
    expect(await replacement.ask('/customers/3')).toEqual({ status: 200, body: { name: 'Cy' } })
    expect(await replacement.ask('/customers/4', 'PUT', 'Di')).toMatchObject({ status: 200 })
    await expect.poll(() => replacement.log.stdout, WAIT).toContain('Welcome, customer:4')
    expect(await replacement.stop('SIGTERM')).toBe(0)
    expect(reader.steps).toEqual([])
  },
)
