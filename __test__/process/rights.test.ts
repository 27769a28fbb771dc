// Owner, group and mode of what is written, by whoever and with whatever umask.
import { chmodSync, chownSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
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
async function use(): Promise<void> {
  const store = await openStore(data, { segmentMaxBytes: 1 << 20 })
  for (const entity of ['a', 'b']) {
    const event = { entity, fact: 'f', payload: 'x'.repeat(1000) }
    await store.append(Array.from({ length: 700 }, () => event))
  }
  await store.meta.set('a', 1)
  await store.delete('a')
  await store.compact()
  await store.close()
}

test.each([
  [0o077, 0o022, []],
  [0o022, 0o077, [0o055, 0o044]],
])(
  'a store made with the umask %o keeps its modes when it is used with %o',
  async (first, then, modes) => {
    await withUmask(first, async () => {
      const store = await openStore(data)
      await store.close()
    })
    await withUmask(then, use)
    expect(
      all(open)
        .filter((mode) => mode > 0)
        .sort(),
    ).toEqual([...modes].sort())
  },
)

test('nobody can read more of a backup than of the store, whatever the umask', async () => {
  await withUmask(0o077, use)
  const backup = join(temporaryFolder(), 'backup')
  await withUmask(0o022, async () => {
    const store = await openStore(data)
    for (const _ of [1, 2]) {
      await store.append({ entity: 'c', fact: 'f' })
      await store.backup(backup)
      expect(all(open, backup)).toEqual([0])
    }
    await store.close()
  })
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

  test('an export that replaces a file keeps its owner', async () => {
    const store = await openStore(data)
    const file = join(temporaryFolder(), 'events.ndjson')
    writeFileSync(file, '')
    chownSync(file, SERVICE, SERVICE)
    await store.export(file)
    expect(owner(file)).toBe(SERVICE)
    expect(await warningsOf('TETRALOG_FOREIGN_FILE', () => store.close())).toEqual([])
  })
})
