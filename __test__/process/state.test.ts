import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { start } from '../helpers/child.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

// Small segments let the state log be replaced after each MiB.
const SET_VALUES = `
  const store = await Store.open(process.argv[1], { segmentMaxBytes: 1 << 20 })
  const large = 'x'.repeat(200_000)
  for (let n = 0; ; n++) {
    await store.meta.set('large', n + large)
    await store.meta.set('number', n)
    console.log('set ' + n + '.')
  }`

describe('the state log', () => {
  test('has every value that was set when its process is killed', async () => {
    const folder = temporaryFolder()
    for (const last of [3, 11, 20]) {
      const program = start(SET_VALUES, [folder])
      await program.printed(`set ${last}.`)
      program.process.kill('SIGKILL')
      const { stdout } = await program.ended
      const set = Number(/set (\d+)\.\n$/.exec(stdout)?.[1])
      const store = await openStore(folder)
      const number = await store.meta.get<number>('number')
      expect([set, set + 1]).toContain(number)
      expect(parseInt(String(await store.meta.get('large')), 10)).toBeGreaterThanOrEqual(set)
      await store.close()
    }
  })

  test('can be read by another process while it is replaced', async () => {
    const folder = temporaryFolder()
    const program = start(SET_VALUES, [folder])
    await program.printed('set 0.')
    const { meta } = await openStore(folder, { readOnly: true })
    const directories = new Set<string>()
    // The writer does not wait, so this process may miss directories.
    for (let last = 0; last < 30 || directories.size <= 3;) {
      const number = await meta.get<number>('number')
      expect(number).toBeGreaterThanOrEqual(last)
      last = number as number
      expect((await meta.list().toArray()).map(({ name }) => name)).toEqual(['large', 'number'])
      for (const name of readdirSync(join(folder, 'state'))) directories.add(name)
    }
    program.process.kill()
    await program.ended
  })
})
