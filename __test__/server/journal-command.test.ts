import { randomBytes } from 'node:crypto'
import { expect, test, vi } from 'vitest'
import { type Journal, Store } from '../../index.js'
import { checkJournal } from '../../src/cli/cluster/check.js'
import { journalWords } from '../../src/cli/journals.js'
import { decodeItem, type Item } from '../../src/cluster/items.js'
import { shown, tetralog } from '../helpers/command.js'
import { eventsOf, openStore } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { journalOnFiles } from './journal-on-files.js'
import { eventually, served } from './servers.js'

vi.setConfig({ testTimeout: 60_000 })

/** Two stopped nodes. `far` has one event more than `near`, in a change of several items, whose second is `large`. */
async function cluster() {
  const files = await journalOnFiles()
  const near = await files.open('near')
  for (let nth = 0; nth < 3; nth++) await near.append(eventsOf('a', 1))
  await near.close()
  const far = await files.open('far')
  await far.append({ entity: 'b', fact: 'made', payload: randomBytes(1_500_000) })
  await far.close()
  const numbers = Array.from({ length: files.last() }, (_, nth) => nth + 1)
  const large = numbers.find((n) => (decodeItem(files.item(n), []) as Item).part === 1) as number
  const check = async (...names: string[]) => {
    const places = names.map((name) => (name.includes('://') ? name : files.path(name)))
    const { code, stdout } = await tetralog(['journal', 'check', ...places, ...files.words])
    const report = JSON.parse(stdout)
    return {
      code,
      ...report,
      verdicts: report.copies.map(({ verdict }: { verdict: string }) => verdict),
    }
  }
  const flip = (n: number, at: number) => {
    const item = files.item(n)
    item.writeUInt8(item.readUInt8(at) ^ 1, at)
    files.replace(n, item)
  }
  return { ...files, large, check, flip }
}

test('check finds a whole journal whole, also where pruning has cut into a change', async () => {
  const { check, last, large, remove, path } = await cluster()
  const whole = { code: 0, ok: true, first: 1, last: last(), verdicts: ['fits', 'fits'], next: [] }
  expect(await check('near', 'far')).toMatchObject({ ...whole, furthest: path('far') })
  remove((n) => n <= large)
  expect(await check('far')).toMatchObject({ code: 0, first: large + 1 })
  expect(await check('near', 'far')).toMatchObject({
    code: 3,
    verdicts: ['behind', 'fits'],
    next: [{ command: `tetralog clone ${shown(path('far'))} ${shown(path('near'))}` }],
  })
  expect(await check('far', 'none')).toMatchObject({
    code: 1,
    ok: false,
    unread: [{ name: path('none') }],
  })
})

test('check names the first item that is missing or changed', async () => {
  const { check, flip, last, large, remove } = await cluster()
  const found = (kind: string, item: number) => ({ code: 3, fault: { kind, item } })
  // No checksum covers the random bytes of the last item: only a copy knows them.
  flip(last(), 60)
  expect((await check()).code).toBe(0)
  expect(await check('near', 'far')).toMatchObject({
    ...found('changed', last()),
    verdicts: ['fits', 'differs'],
  })
  flip(last(), 110)
  expect(await check()).toMatchObject(found('changed', last()))
  flip(large + 1, 5000)
  expect(await check()).toMatchObject(found('changed', large + 1))
  remove((n) => n === 3)
  expect(await check()).toMatchObject(found('missing', 3))
})

test('check reads a served node that no longer follows its journal', async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const { check, open, large, remove } = await cluster()
  const far = await open('far')
  const { url } = await served({ store: far })
  remove((n) => n >= large)
  await eventually(async () =>
    expect((await far.stats()).cluster?.problem?.reason).toBe('shortened'),
  )
  expect(await check(url)).toMatchObject({ code: 3, copies: [{ running: true, events: 4 }] })
})

test('check sees a log that is further than its saved place, and a node that runs', async () => {
  const { check, open, last, remove, path } = await cluster()
  const far = await open('far')
  const savedItem = async () =>
    JSON.parse((await tetralog(['info', path('backup')])).stdout).cluster.item
  // A report of the node saves its place, and may come in between.
  let [before, events] = [0, 4]
  do {
    before = last()
    await far.append(eventsOf('c', 1))
    await far.backup(path('backup'))
    events++
  } while ((await savedItem()) > before)
  const { url } = await served({ store: far })
  const running = { running: true, verdict: 'fits', events }
  await eventually(async () =>
    expect(await check(url, 'far')).toMatchObject({ code: 0, copies: [running, running] }),
  )
  await far.close()
  remove((n) => n > before)
  expect(await check('backup')).toMatchObject({
    code: 3,
    fault: { kind: 'missing', item: before + 1 },
    verdicts: ['ahead'],
  })
  await (await open('near')).append(eventsOf('other', events - 4))
  expect(await check('backup')).toMatchObject({ code: 3, verdicts: ['differs'] })
})

/** Makes the copy `backup`, whose log has a change after its saved place. Gives the last item before that. */
async function unsaved(
  { open, last, path }: Awaited<ReturnType<typeof cluster>>,
  change: (store: Store, nth: number) => Promise<unknown>,
): Promise<number> {
  await using far = await open('far')
  // A report of the node saves its place, and may come in between.
  for (let nth = 0; ; nth++) {
    await far.append(eventsOf(`round:${nth}`, 1))
    const before = last()
    await change(far, nth)
    await far.backup(path('backup'))
    const { item } = JSON.parse((await tetralog(['info', path('backup')])).stdout).cluster
    if (item <= before) return before
  }
}

test('check sees a deletion that the journal has lost', { tags: 'slow' }, async () => {
  const files = await cluster()
  const { check, remove, open, path } = files
  const before = await unsaved(files, (far, nth) => far.delete(`round:${nth}`))
  expect(await check('backup', 'far')).toMatchObject({ code: 0, verdicts: ['fits', 'fits'] })
  remove((n) => n > before)
  const near = await open('near')
  await near.sync()
  await near.close()
  expect(await check('near', 'backup')).toMatchObject({
    code: 3,
    verdicts: ['fits', 'ahead'],
    furthest: path('backup'),
  })
})

test('check sees a copy that ends in the middle of a change', async () => {
  const files = await cluster()
  const before = await unsaved(files, (far) => far.append(eventsOf('c', 1)))
  files.remove((n) => n > before)
  await (await files.open('near')).append(eventsOf('other', 3))
  expect(await files.check('backup')).toMatchObject({ code: 3, verdicts: ['differs'] })
})

test('check takes a gap for no damage if a node prunes meanwhile', async () => {
  const { item, last, large } = await cluster()
  let first = 1
  const read = async (after: number) => {
    const n = Math.max(after + 1, first)
    if (n === 2) first = large + 1
    return [{ n, item: item(n) }]
  }
  const journal = { read, last: async () => last() } as unknown as Journal
  const checked = await checkJournal(
    { journal, keys: [] },
    [],
    new AbortController().signal,
    () => {},
  )
  expect(checked).toMatchObject({ first: large + 1, last: last(), fault: undefined })
})

test('the commands that check prints recover a journal that has lost its end', {
  tags: 'slow',
}, async () => {
  const { check, remove, path, folder, words } = await cluster()
  await tetralog(['clone', path('far'), path('twin')])
  remove((n) => n > 3)
  const { code, fault, next } = await check('near', 'far', 'twin')
  expect({ code, fault }).toMatchObject({ code: 3, fault: { kind: 'missing', item: 4 } })
  expect(next.map(({ command }: { command?: string }) => command)).toEqual([
    `tetralog journal restore ${shown(path('far'))} --journal NEW_MODULE --yes`,
    `tetralog serve ${shown(path('far'))} --journal NEW_MODULE`,
    `tetralog clone ${shown(path('far'))} ${shown(path('near'))}`,
    undefined,
  ])
  const restore = ['journal', 'restore', path('far')]
  expect((await tetralog([...restore, ...words, '--yes'])).stderr).toContain('is not empty')
  const fresh = await journalOnFiles(folder)
  expect((await tetralog([...restore, ...fresh.words, '--table'])).stdout).toContain("'--yes'")
  expect(fresh.last()).toBe(0)
  expect(JSON.parse((await tetralog([...restore, ...fresh.words, '--yes'])).stdout)).toMatchObject({
    events: 4,
  })
  const after = await tetralog([
    'journal',
    'check',
    ...['near', 'far', 'twin'].map(path),
    ...fresh.words,
  ])
  expect(JSON.parse(after.stdout).copies).toMatchObject([
    { verdict: 'elsewhere' },
    { verdict: 'fits' },
    { verdict: 'fits' },
  ])
  const twin = await fresh.open('twin')
  expect(await twin.append(eventsOf('c', 1))).toMatchObject({ position: 4 })
})

test('leave needs --yes and a node that is stopped', async () => {
  const { open, path } = await journalOnFiles()
  const node = await open('one')
  const leave = ['journal', 'leave', path('one')]
  expect((await tetralog([...leave, '--yes'])).stderr).toContain('stop that first')
  await node.close()
  expect(JSON.parse((await tetralog(leave)).stdout)).toMatchObject({ dryRun: true, wasNode: true })
  await expect(Store.open(path('one'))).rejects.toMatchObject({ reason: 'missing' })
  expect((await tetralog([...leave, '--yes'])).code).toBe(0)
  expect(await (await openStore(path('one'))).append(eventsOf('a', 1))).toMatchObject({
    position: 0,
  })
})

test('restore refuses a new name that a module would ignore', async () => {
  const { path } = await cluster()
  const fresh = await journalOnFiles()
  const words = [...fresh.words, '--journal-name', 'shop-2', '--yes']
  expect(await tetralog(['journal', 'restore', path('far'), ...words])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--journal-name has no effect'),
  })
  expect(fresh.last()).toBe(0)
})

test('commands to run next have no password, and a new name', () => {
  const given = { journal: 'nats://hush@one,two', 'journal-name': 'shop-2' }
  expect(journalWords(given, true)).toBe('--journal "$TETRALOG_JOURNAL" --journal-name shop-3')
  expect(journalWords({ ...given, journal: 'nats://one' })).toBe(
    '--journal nats://one --journal-name shop-2',
  )
})
