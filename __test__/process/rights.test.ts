// Owner, group and mode of what is written, by whoever and with whatever umask.
import {
  chmodSync,
  chownSync,
  mkdirSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { generateKey, Store, type StoreOptions } from '../../index.js'
import { run } from '../helpers/child.js'
import { startCommand } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

const SERVICE = 65_534

let data: string
beforeEach(() => {
  data = join(temporaryFolder(), 'data')
})

/** The owners, or the modes, of a directory and everything in it. */
function all(of: (path: string) => number, directory = data): number[] {
  const names = ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })]
  return [...new Set(names.map((name) => of(join(directory, name))))]
}
const owner = (path: string) => statSync(path).uid
const open = (path: string) => statSync(path).mode & 0o077

async function withUmask<T>(umask: number, work: () => Promise<T>): Promise<T> {
  const before = process.umask(umask)
  try {
    return await work()
  } finally {
    process.umask(before)
  }
}

/** Makes files of every kind: segments, indexes, values, and what a compaction writes again. */
async function use(options: StoreOptions = {}): Promise<void> {
  const store = await openStore(data, { segmentMaxBytes: 1 << 20, ...options })
  for (const entity of ['a', 'b']) {
    const event = { entity, fact: 'f', payload: 'x'.repeat(1000) }
    await store.append(Array.from({ length: 700 }, () => event))
  }
  await store.meta.set('a', 1)
  await store.delete('a')
  await store.compact()
  await store.close()
}

function chmodAll(directory: string, file: number, folder: number): void {
  all((path) => {
    chmodSync(path, statSync(path).isDirectory() ? folder : file)
    return 0
  }, directory)
}

const modesIn = (directory: string): number[] =>
  [...new Set(readdirSync(directory).flatMap((name) => modesOf(join(directory, name))))].sort()
const modesOf = (path: string): number[] =>
  statSync(path).isDirectory() ? [open(path), ...modesIn(path)] : [open(path)]

describe.each([
  ['an open', 0o755, 0o000, [0]],
  ['a setgid', 0o2775, 0o077, [0o060, 0o070]],
  ['a read-only setgid', 0o2750, 0o000, [0o040, 0o050]],
])('in %s folder, others cannot read', (_, mode, umask, modes) => {
  test.each(['new', 'existing'])(
    'a store, backup, bucket, restore or export in a %s directory',
    { tags: 'slow' },
    async (kind) => {
      const names = ['data', 'backup', 'bucket', 'restored']
      const at = (name: string) => join(dirname(data), name)
      for (const name of kind === 'new' ? ['.'] : ['.', ...names]) {
        mkdirSync(at(name), { recursive: true })
        chmodSync(at(name), mode)
      }
      const bucket = { url: `file:${at('bucket')}` }
      await withUmask(umask, async () => {
        await use()
        const store = await openStore(data, { bucket })
        await store.backup(at('backup'))
        await store.export(at('events.ndjson'))
        expect(await store.problems()).toEqual([])
        await store.close()
        await Store.restore(bucket, at('restored'))
      })
      for (const name of names) {
        expect([name, modesIn(at(name))]).toEqual([name, modes])
        expect(open(at(name))).toBe(kind === 'new' ? modes.at(-1) : mode & 0o077)
      }
      expect(open(at('events.ndjson'))).toBe(modes[0])
    },
  )
})

test('new files follow a store and its bucket, whatever the umask', async () => {
  const folder = temporaryFolder()
  const bucket = { url: `file:${folder}` }
  await (await openStore(data, { bucket })).close()
  for (const one of [data, folder]) chmodAll(one, 0o640, 0o750)
  await withUmask(0o077, () => use({ bucket }))
  for (const one of [data, folder]) expect(modesIn(one)).toEqual([0o040, 0o050])
})

test('a vault that everybody can read is the same problem, and no outage', async () => {
  const vault = await openStore(data)
  const encryption = { keys: generateKey(), vault }
  const store = await openStore(temporaryFolder(), { encryption })
  chmodSync(dirname(data), 0o755)
  chmodAll(data, 0o644, 0o755)
  const message = expect.stringMatching(/^In the vault: .*chmod -R o=/)
  expect(await store.problems()).toEqual([{ code: 'FILES_EXPOSED', message }])
})

test('a store that everybody can read is a problem, and its copies are private', async () => {
  await use()
  chmodAll(data, 0o644, 0o755)
  const store = await openStore(data)
  expect(await store.problems(), 'its parent is private').toEqual([])
  chmodSync(dirname(data), 0o755)
  const message = expect.stringContaining(`chmod -R o= ${data}`)
  expect(await store.problems()).toEqual([{ code: 'FILES_EXPOSED', message }])
  const copies = temporaryFolder()
  await store.backup(join(copies, 'backup'))
  await store.export(join(copies, 'events.ndjson'))
  expect(modesIn(copies)).toEqual([0])
  chmodAll(data, 0o640, 0o750)
  expect(await store.problems()).toEqual([])
})

test('new files of a backup have only the access that it shares with the store', async () => {
  await use()
  const backup = join(temporaryFolder(), 'backup')
  async function manifestAfter(mode: number): Promise<number> {
    chmodAll(data, mode, mode | 0o110)
    const store = await openStore(data)
    await store.append({ entity: 'c', fact: 'f' })
    await store.backup(backup)
    await store.close()
    return open(join(backup, 'MANIFEST'))
  }
  expect(await manifestAfter(0o640)).toBe(0)
  chmodAll(backup, 0o644, 0o755)
  expect([await manifestAfter(0o640), await manifestAfter(0o600)]).toEqual([0o040, 0])
})

test('an export that replaces a file keeps its mode', async () => {
  const store = await openStore(data)
  const file = join(temporaryFolder(), 'events.ndjson')
  writeFileSync(file, '')
  for (const mode of [0o600, 0o664]) {
    chmodSync(file, mode)
    await withUmask(0o022, () => store.export(file))
    expect(statSync(file).mode & 0o777).toBe(mode)
  }
  await store.close()
})

describe.runIf(process.getuid?.() === 0)('as root', () => {
  const service = (work: string) =>
    run(
      `process.setgid(${SERVICE}); process.setuid(${SERVICE})
       const store = await Store.open(${JSON.stringify(data)}, { segmentMaxBytes: 1 << 20 })
       ${work}
       await store.close()`,
    )

  async function command(...args: string[]): Promise<void> {
    const { process: child, ended } = startCommand(args)
    child.stdin?.end('{"entity":"c","fact":"f"}\n')
    const { code, stderr } = await ended
    expect([args[0], code]).toEqual([args[0], 0])
    expect(stderr).not.toContain('Warning')
  }

  beforeEach(() => {
    chmodSync(dirname(data), 0o755)
    mkdirSync(data)
    chownSync(data, SERVICE, SERVICE)
  })

  test('every command leaves the store to its owner', { tags: 'slow' }, async () => {
    const event = `{ entity: 'a', fact: 'f', payload: 'x'.repeat(1000) }`
    const begun = await service(
      `await store.append(Array.from({ length: 1500 }, () => (${event}))); await store.meta.set('a', 1)`,
    )
    expect(begun.stderr).toBe('')
    const backup = join(temporaryFolder(), 'backup')
    for (const words of [
      ['append', data, 'b', 'f'],
      ['import', data, '-'],
      ['delete', data, '--entity', 'a', '--yes'],
      ['compact', data],
      ['repair', data, '--yes'],
      ['backup', data, backup],
    ]) {
      await command(...words)
      expect([words[0], all(owner)]).toEqual([words[0], [SERVICE]])
    }
    expect(all(owner, backup)).toEqual([SERVICE])
    expect(await service(`await store.append({ entity: 'a', fact: 'f' })`)).toMatchObject({
      code: 0,
    })
  })

  test.each(['.', 'deeper/within'])(
    'a new store in %s belongs to whoever has the directory around it',
    async (name) => {
      await command('import', '--create', join(data, name), '-')
      expect(all(owner)).toEqual([SERVICE])
    },
  )

  test('a bucket and a restore belong to whoever has the directory around them', async () => {
    const bucket = { url: `file:${join(data, 'bucket')}` }
    await (await openStore(join(data, 'store'), { bucket })).close()
    await Store.restore(bucket, join(data, 'deeper/restored'))
    expect(all(owner)).toEqual([SERVICE])
  })

  test("another user's repair names a file that the owner cannot write", {
    tags: 'slow',
  }, async () => {
    await use()
    const other = SERVICE - 1
    rmSync(join(data, 'MANIFEST'))
    all((path) => {
      chownSync(path, path === data ? SERVICE : other, other)
      return 0
    })
    chmodSync(data, 0o770)
    const { stdout, stderr } = await run(
      `process.setgid(${other}); process.setuid(${other})
       console.log((await Store.repair(${JSON.stringify(data)})).foreignFile)`,
    )
    expect([stdout.startsWith(`${data}/`), stderr]).toEqual([true, ''])
  })

  test('an export that replaces a file keeps its owner', async () => {
    const store = await openStore(data)
    const file = join(temporaryFolder(), 'events.ndjson')
    writeFileSync(file, '')
    chownSync(file, SERVICE, SERVICE)
    await store.export(file)
    expect(owner(file)).toBe(SERVICE)
    expect(await warningsOf('FOREIGN_FILE', () => store.close())).toEqual([])
  })
})
