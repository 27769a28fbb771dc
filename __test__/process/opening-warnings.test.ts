// Opening a store refuses to put events where they would be lost, or warns of those that are there.
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { Store } from '../../index.js'
import { run } from '../helpers/child.js'
import { folders } from '../helpers/cleanup.js'
import { tetralog } from '../helpers/command.js'
import { fillSegments, SMALL } from '../helpers/compression.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { startServe } from '../server/serve-process.js'
import { tokensFile } from '../server/servers.js'

test.each([false, true])(
  'a backup that was copied over newer segments is not written before a repair (shared: %s)',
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
    const refused = { code: 'ERR_FORMAT', message: expect.stringContaining('tetralog repair') }
    await expect(openStore(path, { shared })).rejects.toMatchObject(refused)
    expect(await tetralog(['compact', path])).toMatchObject({ stderr: refused.message })
    expect(await (await openStore(path, { readOnly: true })).all().count()).toBe(1)
    const kept = join(path, 'damaged', '0001')
    expect(await Store.repair(path)).toMatchObject({ kept, events: 1 })
    expect(readdirSync(join(kept, 'segments'))).toContain('0000000002.seg')
    await (await openStore(path, { shared })).close()
    expect((await tetralog(['compact', path, '--dry-run'])).stderr).toContain(kept)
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
  /** Makes a project with some empty files, and returns a function that resolves paths in it. */
  function project(...files: string[]): (path: string) => string {
    const folder = temporaryFolder()
    for (const file of files) {
      mkdirSync(dirname(join(folder, file)), { recursive: true })
      writeFileSync(join(folder, file), '')
    }
    return (path) => join(folder, path)
  }
  const refusal = (what: string, tool = 'Next.js') => ({
    code: 'ERR_INVALID_ARGUMENT',
    message: expect.stringMatching(`which ${tool} deletes .* no ${what} is written`),
  })

  test.each([
    ['Next.js', ['.next/standalone/a'], '.next/standalone/data', {}],
    ['Next.js', ['out/required-server-files.json'], 'out/a', { shared: true }],
    ['Nuxt', [], '.nuxt/a', {}],
    ['Nitro or Nuxt', ['.output/nitro.json'], '.output/server/data', {}],
  ])('of %s, no store is created (%j)', async (tool, files, path, options) => {
    const inside = project(...files)(path)
    await expect(openStore(inside, options)).rejects.toMatchObject(refusal('store', tool))
    expect(existsSync(inside)).toBe(false)
  })

  test('of NestJS, no store is created if deleteOutDir is true', async () => {
    const at = project('dist/main.js')
    const configure = (deleteOutDir: boolean) =>
      writeFileSync(at('nest-cli.json'), JSON.stringify({ compilerOptions: { deleteOutDir } }))
    configure(true)
    await expect(openStore(at('dist/data'))).rejects.toMatchObject(refusal('store', 'NestJS'))
    configure(false)
    await openStore(at('dist/data'))
  })

  test('no backup, bucket or restore is created', async () => {
    const at = project('.next/a')
    const [inside, outside] = [{ url: `file:${at('.next/b')}` }, { url: `file:${at('b')}` }]
    await expect(openStore(at('data'), { bucket: inside })).rejects.toMatchObject(refusal('bucket'))
    const store = await openStore(at('data'), { bucket: outside })
    await expect(store.backup(at('.next/c'))).rejects.toMatchObject(refusal('backup'))
    await store.close()
    await expect(Store.restore(outside, inside)).rejects.toMatchObject(refusal('bucket'))
    await expect(Store.restore(outside, at('.next/d'))).rejects.toMatchObject(refusal('store'))
    await expect(openStore(at('.next/e'), { bucket: outside })).rejects.toMatchObject(
      refusal('store'),
    )
    const { message } = refusal('store')
    expect((await tetralog(['import', '--create', at('.next/f'), at('.next/a')])).stderr).toEqual(
      message,
    )
    expect(readdirSync(at('.next'))).toEqual(['a'])
  })

  test('a store that is there already can only be read, until it is moved', async () => {
    const at = project()
    const older = await openStore(at('old/data'))
    await older.append(eventsOf('a', 1))
    await older.close()
    renameSync(at('old'), at('.next'))
    await expect(openStore(at('.next/data'))).rejects.toMatchObject(refusal('store'))
    const reader = await openStore(at('.next/data'), { readOnly: true })
    expect(await reader.head()).toBe(0)
    await reader.close()
    renameSync(at('.next/data'), at('data'))
    expect(await (await openStore(at('data'))).head()).toBe(0)
  })

  test('nothing is refused unless it is certain to be deleted', async () => {
    const at = project('nitro.json')
    for (const folder of ['dist', 'build', '.output', 'a.next', '.next/cache'])
      await openStore(at(`${folder}/data`))
  })

  test("a link's target counts, and not its name", async () => {
    const at = project('.next/inside/.keep', 'outside/.keep')
    symlinkSync(at('outside'), at('.next/out'), 'junction')
    symlinkSync(at('.next/inside'), at('in'), 'junction')
    await openStore(at('.next/out'))
    await expect(openStore(at('in/new'))).rejects.toMatchObject(refusal('store'))
  })
})

describe.runIf(existsSync(TMPFS) && statfsSync(TMPFS).type === 0x01021994)('on tmpfs', () => {
  function folder(): string {
    const path = mkdtempSync(join(TMPFS, 'tetralog-test-'))
    folders.add(path)
    return path
  }

  test('the only copy of a durable store is a problem, in production', {
    tags: 'slow',
  }, async () => {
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
      const store = await Store.open(folder + '/first', { segmentMaxBytes: 1 << 20 })
      console.log((await store.problems()).map(({ code }) => code).join())
      await store.close()`,
      [folder(), temporaryFolder()],
    )
    expect(stdout.trim().split('\n').sort()).toEqual([
      'EPHEMERAL',
      expect.stringMatching(/^TETRALOG_PROBLEM EPHEMERAL: .*first is on tmpfs/),
    ])
  })

  test.each([
    ['127.0.0.1', []],
    ['0.0.0.0', [{ code: 'TETRALOG_PROBLEM', message: expect.stringMatching(/^EPHEMERAL: /) }]],
  ])('a server on %s logs %j', { tags: 'slow' }, async (host, warnings) => {
    const flags = `--create --insecure --port 0 --host ${host} --tokens`.split(' ')
    const server = startServe([folder(), ...flags, tokensFile()])
    await server.started()
    await server.stop('SIGTERM')
    expect(server.logs('warning')).toMatchObject(warnings)
  })
})
