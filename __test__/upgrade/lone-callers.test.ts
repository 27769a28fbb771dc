// Lone callers beside the release fc519dbe, whose servers leave every append to the commit threads.
// @module-tag releases
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { run } from '../helpers/child.js'
import { commandsAcrossKills, serverProcess } from '../helpers/lone-callers.js'
import { connected, MAIN } from '../rpc/processes.js'

vi.setConfig({ testTimeout: 120_000 })

const OLDER = pathToFileURL(join(folderOf('fc519dbe'), 'dist/index.js')).href

const CALLER = `
const { deepEqual } = await import('node:assert/strict')
const { randomBytes } = await import('node:crypto')
const [main, way, url, folder] = process.argv.slice(1)
const { Store: Own } = await import(main)
const store = await (way === 'client' ? Own.connect(url) : Own.open(folder, { shared: true }))
const sum = { name: 'sum', initial: () => 0, apply: (total) => total + 1 }
const add = async (entity, count) => {
  for (let nth = 0; nth < count; nth++) await store.execute(sum, entity, () => ({ fact: 'added' }))
}
await add('a', 60)
await Promise.all(Array.from({ length: 64 }, (_, nth) => add('e' + (nth % 16), 3)))
for (const length of [0, 1, 4000, 65_400, 65_536, 2 << 20, 9 << 20]) {
  const payload = randomBytes(length)
  await store.append({ entity: 'large', fact: 'f', payload })
  deepEqual(Buffer.from((await store.latest('large')).payload), payload)
}
console.log((await store.load(sum, 'a')).state, (await store.load(sum, 'e3')).state)
await store.close()`

describe.runIf(isBuilt('fc519dbe'))('beside the release fc519dbe', () => {
  test.each([
    ['an older', 'client', OLDER, MAIN],
    ['a newer', 'client', MAIN, OLDER],
    ['an older', 'guest', OLDER, MAIN],
    ['a newer', 'guest', MAIN, OLDER],
  ])('%s %s works alone, with others, and with large events', async (_, way, caller, main) => {
    const { url, place } = await serverProcess({ main })
    const ended = await run(CALLER, [caller, way, url, place.folder], [], 100_000)
    expect(ended).toMatchObject({ code: 0, stdout: '60 12\n' })
  })

  test('each command is stored once, although servers of both releases are killed', async () => {
    const { states, stored } = await commandsAcrossKills(connected, [OLDER, MAIN])
    expect(states).toEqual(Array.from({ length: stored }, (_, nth) => nth + 1))
  })
})
