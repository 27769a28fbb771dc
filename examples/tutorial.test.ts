// Follows the tutorial: saves its listings in a new project, checks their types, and runs its commands.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'

vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 })

const root = fileURLToPath(new URL('..', import.meta.url))
const page = readFileSync(join(root, 'docs/start/tutorial.md'), 'utf8')
const blocks = [...page.matchAll(/^```(\w+)\n([\s\S]*?)^```/gm)].map(
  ([, language = '', source = '']) => ({ language, source }),
)

/** The listings import each other, so they are marked `typescript`: a `ts` block must run on its own. */
const listings = blocks
  .filter(({ language }) => language === 'typescript')
  .map(({ source }) => ({ name: /^\/\/ (\S+\.ts)\n/.exec(source)?.[1] ?? '', source }))

/** Returns the commands with this beginning, each with the output that the page shows after it. */
function commandsStartingWith(start: string) {
  return blocks.flatMap(({ language, source }, index) =>
    language === 'bash' && source.startsWith(start)
      ? [{ command: source.trim(), output: blocks[index + 1]?.source }]
      : [],
  )
}

const experiments = commandsStartingWith('node try-')
const hasCurl = spawnSync('curl', ['--version']).status === 0
let project: string

function run(program: string, ...args: string[]): string {
  // Without the caller's environment, no proxy or colour setting changes the output.
  const env = { PATH: process.env.PATH }
  const { status, stdout, stderr } = spawnSync(program, args, {
    cwd: project,
    env,
    encoding: 'utf8',
  })
  expect({ status, stderr }, stdout).toEqual({ status: 0, stderr: '' })
  return stdout
}

/** Runs a command that begins with `node`. */
function runNode(command: string): string {
  return run(process.execPath, ...command.split(' ').slice(1))
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}

beforeAll(() => {
  project = mkdtempSync(join(tmpdir(), 'tetralog-tutorial-'))
  mkdirSync(join(project, 'node_modules'))
  symlinkSync(root, join(project, 'node_modules/tetralog'), 'junction')
  symlinkSync(join(root, 'node_modules/@types'), join(project, 'node_modules/@types'), 'junction')
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
  const settings = blocks.find(({ language }) => language === 'json')?.source ?? ''
  writeFileSync(join(project, 'tsconfig.json'), settings)
  for (const { name, source } of listings) writeFileSync(join(project, name), source)
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  execFileSync(process.execPath, [compiler, '-p', project], { stdio: 'inherit' })
})

afterAll(() => rmSync(project, { recursive: true, force: true }))

test('the tutorial runs each of its experiments', () => {
  const names = listings.map(({ name }) => name).filter((name) => name.startsWith('try-'))
  expect(names.length).toBeGreaterThan(5)
  expect(experiments.map(({ command }) => command)).toEqual(names.map((name) => `node ${name}`))
})

test.each(experiments)('$command prints what the tutorial shows', ({ command, output }) => {
  expect(runNode(command)).toBe(output)
})

test.skipIf(!hasCurl)(
  'the service answers as shown, also after a restart (needs curl)',
  async () => {
    const sessions = commandsStartingWith('curl')
    expect(sessions).toHaveLength(2)
    for (const [index, { command, output }] of sessions.entries()) {
      const port = await freePort()
      const server = spawn(process.execPath, ['server.ts'], {
        cwd: project,
        env: { PORT: `${port}` },
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      onTestFinished(() => void server.kill('SIGKILL'))
      let printed = ''
      server.stdout.setEncoding('utf8').on('data', (text: string) => {
        printed += text
      })
      const listening = `Listening on port ${port}\n`
      const expected = index === 0 ? `${listening}Receipt for order:1\n` : listening

      await vi.waitFor(() => expect(printed).toBe(listening), 20_000)
      expect(run('sh', '-euc', command.replaceAll(':3000/', `:${port}/`))).toBe(output)
      await vi.waitFor(() => expect(printed).toBe(expected), 20_000)
      server.kill('SIGINT')
      expect(await once(server, 'close')).toEqual([0, null])
      expect(printed).toBe(expected)
    }
  },
)

test("the tutorial's own tests pass", () => {
  const [{ command = '' } = {}] = commandsStartingWith('node --test')
  expect(runNode(command)).toMatch(/ pass 3\n. fail 0\n/)
})
