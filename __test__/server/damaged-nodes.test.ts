// Checking, cloning and restoring from copies of a node that damage has met.
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { shown, tetralog } from '../helpers/command.js'
import { overwrite } from '../helpers/damage.js'
import { positions } from '../helpers/stores.js'
import { journalOnFiles } from './journal-on-files.js'

vi.setConfig({ testTimeout: 60_000 })

const TEXT = 'here is the damage'

/** The stopped nodes `damaged` and `whole` at the same item, and an earlier `backup`. */
async function cluster(part: 'segments' | 'state') {
  const files = await journalOnFiles()
  const node = await files.open('damaged')
  await node.append({ entity: 'order:1', fact: 'placed' })
  await node.backup(files.path('backup'))
  await node.append({ entity: 'order:1', fact: 'paid', payload: TEXT })
  await node.meta.set('price', TEXT)
  await node.append({ entity: 'order:2', fact: 'placed' })
  for (let n = 0; n < 3; n++) await node.meta.set(`other/${n}`, n)
  await node.close()
  cpSync(files.path('damaged'), files.path('whole'), { recursive: true })
  overwrite(join(files.path('damaged'), part), TEXT)
  const check = async (...names: string[]) => {
    const { code, stdout } = await tetralog([
      'journal',
      'check',
      ...names.map(files.path),
      ...files.words,
    ])
    return { code, ...JSON.parse(stdout) }
  }
  return { ...files, check }
}

test.each(['segments', 'state'] as const)(
  'a copy with damage in %s/ is not chosen, cloned or restored from, also after a repair',
  async (part) => {
    const { check, path } = await cluster(part)
    const [damaged, whole, clone] = [path('damaged'), path('whole'), path('clone')]
    const found = {
      code: 3,
      furthest: whole,
      next: [{ command: `tetralog clone ${shown(whole)} ${shown(damaged)}` }],
    }
    expect(await check('damaged', 'whole')).toMatchObject({
      ...found,
      copies: [{ damage: expect.any(String) }, {}],
    })
    const restore = await tetralog([
      'journal',
      'restore',
      damaged,
      '--yes',
      ...(await journalOnFiles()).words,
    ])
    expect(restore).toMatchObject({ code: 1, stderr: expect.stringContaining('is damaged') })
    expect((await tetralog(['clone', damaged, clone])).code).not.toBe(0)
    await Store.repair(damaged)
    expect(await check('damaged', 'whole')).toMatchObject({
      ...found,
      copies: [{ hasLosses: true }, {}],
    })
    const cloned = await tetralog(['clone', damaged, clone])
    expect(cloned).toMatchObject({ code: 1, stderr: expect.stringContaining('could not start') })
    expect(existsSync(clone)).toBe(false)
  },
)

test('a node with stubs does not follow a pruned journal, but begins a new one, which its clones join', {
  tags: 'slow',
}, async () => {
  const { open, path, remove } = await cluster('segments')
  remove((n) => n === 1)
  await Store.repair(path('damaged'))
  await expect(open('damaged')).rejects.toMatchObject({ code: 'ERR_JOURNAL', reason: 'behind' })
  const { journal, words } = await journalOnFiles()
  expect((await tetralog(['journal', 'restore', path('damaged'), '--yes', ...words])).code).toBe(0)
  expect((await tetralog(['clone', path('damaged'), path('clone')])).code).toBe(0)
  const [first, second] = [await open('damaged', { journal }), await open('clone', { journal })]
  expect(await first.append({ entity: 'order:1', fact: 'sent' })).toMatchObject({ version: 2 })
  await second.sync()
  expect(positions(await second.all().toArray())).toEqual([0, 2, 3])
})

test('check never advises to replace a backup, or to write to it', async () => {
  const { check, last, path, remove } = await cluster('state')
  const end = last()
  remove((n) => n < end)
  const behind = await check('whole', 'backup')
  expect(behind.next).toEqual([{ step: expect.stringContaining(`Keep ${path('backup')}`) }])
  remove(() => true)
  const commands = (await check('backup')).next.flatMap(
    ({ command }: { command?: string }) => command ?? [],
  )
  expect(commands).toEqual([
    `tetralog clone ${shown(path('backup'))} DIR`,
    expect.stringContaining('journal restore DIR'),
    expect.stringContaining('serve DIR'),
  ])
})
