// Opening a store warns of events that are about to be lost.
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { folders } from '../helpers/cleanup.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { fillSegments, SMALL } from '../helpers/compression.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { startServe } from '../server/serve-process.js'
import { tokensFile } from '../server/servers.js'

test.each([false, true])(
  'only the opening that sets newer segments aside warns (shared: %s)',
  async (shared) => {
    const [path, backup] = [temporaryFolder(), temporaryFolder()]
    const older = await openStore(path, SMALL)
    await older.append(eventsOf('a', 1))
    await older.close()
    cpSync(path, backup, { recursive: true })
    const newer = await openStore(path, SMALL)
    await fillSegments(newer)
    await newer.close()
    cpSync(backup, path, { recursive: true })
    for (const command of [['compact'], ['scavenge', '--yes']]) {
      const twin = temporaryFolder()
      cpSync(path, twin, { recursive: true })
      await warningsOf('TETRALOG_FILES_SET_ASIDE', async () =>
        expect(await tetralog([...command, twin])).toMatchObject({
          code: 1,
          stderr: expect.stringContaining('run this again'),
        }),
      )
    }
    const open = () =>
      warningsOf('TETRALOG_FILES_SET_ASIDE', async () =>
        (await openStore(path, { shared })).close(),
      )
    const namesFolder = expect.stringContaining(join(path, 'damaged', '0001'))
    expect([await open(), await open()]).toEqual([[namesFolder], []])
    expect((await tetralog(['compact', path, '--dry-run'])).stderr).toEqual(namesFolder)
  },
)

test('a server logs the bytes that recovery has cut off', { tags: 'slow' }, async () => {
  const path = temporaryFolder()
  await run(
    `const store = await Store.open(process.argv[1], { segmentMaxBytes: 1 << 20 })
    await store.append({ entity: 'a', fact: 'f', payload: 'the last event' })
    process.kill(process.pid, 'SIGKILL')`,
    [path],
  )
  const [name = ''] = readdirSync(join(path, 'segments'))
    .filter((one) => one.endsWith('.seg'))
    .sort()
  const bytes = readFileSync(join(path, 'segments', name))
  const end = bytes.indexOf('the last event') + 512
  writeFileSync(join(path, 'segments', name), bytes.fill(0x55, end, end + 8192))
  const server = startServe([path, '--port', '0'])
  await server.started()
  await server.stop('SIGTERM')
  expect(server.logs('started')[0].tornBytes).toBeGreaterThan(0)
})

const TMPFS = '/dev/shm'

describe('in a build folder', () => {
  /** Runs a program in a new folder with some empty files, and gives its warnings. */
  async function warningsIn(files: string[], program: string, folder = temporaryFolder()) {
    for (const file of files) {
      mkdirSync(dirname(join(folder, file)), { recursive: true })
      writeFileSync(join(folder, file), '')
    }
    const { stdout, code, stderr } = await run(
      `process.chdir(process.argv[1])
      process.on('warning', ({ code, message }) => console.log(code, message))
      const open = async (path, options) => (await Store.open(path, options)).close()
      ${program}`,
      [folder],
    )
    expect(code, stderr).toBe(0)
    return stdout.split('\n').filter(Boolean)
  }
  const deleted = (what: string, tool: string) =>
    expect.stringMatching(`^TETRALOG_EPHEMERAL The ${what} in .* which ${tool} deletes`)

  test.each([
    ['Next.js', ['.next/standalone/a'], "process.chdir('.next/standalone'); await open('data')"],
    ['Next.js', ['out/required-server-files.json'], "await open('out/a', { shared: true })"],
    ['Nuxt', [], "await open('.nuxt/a'); await open('.nuxt/b')"],
    ['Nitro or Nuxt', ['.output/nitro.json'], "await open('.output/server/data')"],
  ])('of %s, a store warns once (%j)', async (tool, files, program) => {
    expect(await warningsIn(files, program)).toEqual([deleted('store', tool)])
  })

  test.each([true, false])(
    'of NestJS, a store warns if deleteOutDir is true (%s)',
    async (deleteOutDir) => {
      const folder = temporaryFolder()
      writeFileSync(
        join(folder, 'nest-cli.json'),
        JSON.stringify({ compilerOptions: { deleteOutDir } }),
      )
      expect(await warningsIn(['dist/main.js'], "await open('dist/data')", folder)).toEqual(
        deleteOutDir ? [deleted('store', 'NestJS')] : [],
      )
    },
  )

  test('a backup and a bucket warn too', { tags: 'slow' }, async () => {
    const program = `const store = await Store.open('data', { bucket: { url: 'file:.next/bucket' } })
      await store.backup('.next/backup')
      await store.close()`
    expect(await warningsIn(['.next/a'], program)).toEqual([
      deleted('bucket', 'Next.js'),
      deleted('backup', 'Next.js'),
    ])
  })

  test('a backup by the command warns too', async () => {
    const [folder, target] = [temporaryFolder(), join(temporaryFolder(), '.next/backup')]
    await (await openStore(folder)).close()
    expect((await startCommand(['backup', folder, target]).ended).stderr).toMatch(
      /The backup in .* Next\.js deletes/,
    )
  })

  test('nothing warns unless the only copy is certain to be deleted', async () => {
    const program = `for (const folder of ['dist', 'build', '.output', 'a.next', '.next/cache'])
        await open(folder + '/data')
      await open('.next/a', { durability: 'none' })
      await open('.next/a', { readOnly: true })
      await open('.next/b', { bucket: { url: 'file:bucket' } })`
    expect(await warningsIn(['nitro.json'], program)).toEqual([])
  })

  test("a link's target counts, and not its name", async () => {
    const folder = temporaryFolder()
    for (const name of ['.next/inside', 'outside'])
      mkdirSync(join(folder, name), { recursive: true })
    symlinkSync(join(folder, 'outside'), join(folder, '.next/out'), 'junction')
    symlinkSync(join(folder, '.next/inside'), join(folder, 'in'), 'junction')
    expect(await warningsIn([], "await open('.next/out')", folder)).toEqual([])
    expect(await warningsIn([], "await open('in')", folder)).toEqual([deleted('store', 'Next.js')])
  })
})

describe.runIf(existsSync(TMPFS) && statfsSync(TMPFS).type === 0x01021994)('on tmpfs', () => {
  function folder(): string {
    const path = mkdtempSync(join(TMPFS, 'tetralog-test-'))
    folders.add(path)
    return path
  }

  test('the only copy of a durable store warns once, in production', { tags: 'slow' }, async () => {
    const { stdout } = await run(
      `const [, folder, bucket] = process.argv
      process.on('warning', ({ code, message }) => console.log(code, message))
      const open = async (name, options) =>
        (await Store.open(folder + '/' + name, { segmentMaxBytes: 1 << 20, ...options })).close()
      await open('test')
      process.env.NODE_ENV = 'production'
      await open('test', { readOnly: true })
      await open('cache', { durability: 'none' })
      await open('uploaded', { bucket: { url: 'file:' + bucket } })
      await open('first')
      await open('second')`,
      [folder(), temporaryFolder()],
    )
    expect(stdout).toMatch(/^TETRALOG_EPHEMERAL .*first is on tmpfs.*\n$/)
  })

  test.each([
    ['127.0.0.1', []],
    ['0.0.0.0', [{ code: 'TETRALOG_EPHEMERAL' }]],
  ])('a server on %s logs %j', { tags: 'slow' }, async (host, warnings) => {
    const flags = `--create --insecure --port 0 --host ${host} --tokens`.split(' ')
    const server = startServe([folder(), ...flags, tokensFile()])
    await server.started()
    await server.stop('SIGTERM')
    expect(server.logs('warning')).toMatchObject(warnings)
  })
})
