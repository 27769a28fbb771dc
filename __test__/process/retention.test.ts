// Retention rules of processes that end in any way.
import { describe, expect, test } from 'vitest'
import { retentionRules } from '../../src/deletion/retention/retention.js'
import { run } from '../helpers/child.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'

const SET_RULE = `
  const store = await Store.open(process.argv[1], { segmentMaxBytes: 1 << 20 })
  const payload = 'x'.repeat(100_000)
  for (let n = 0; n < 40; n++) await store.append({ entity: 'sensor', fact: 'measured', payload })
  await store.retention.set({ name: 'last', match: {}, maxCount: 2 })`

describe('a process with a retention rule', () => {
  test('ends by itself with the store open', async () => {
    const ended = await run(SET_RULE, [temporaryFolder()])
    expect(ended).toMatchObject({ code: 0, stderr: '' })
  })

  test('that is killed before the space is given back leaves that to the next one', async () => {
    const folder = temporaryFolder()
    await run(`${SET_RULE}\nprocess.kill(process.pid, 'SIGKILL')`, [folder])
    const store = await openStore(folder)
    expect(await store.all().count()).toBe(2)
    const bytes = async () => (await store.stats()).bytes
    expect(await bytes()).toBeGreaterThan(3.9e6)
    retentionRules(embeddedContextOf(store)).begin(0)
    await expect.poll(bytes, { timeout: 10_000 }).toBeLessThan(1.5e6)
    expect(await store.version('sensor')).toBe(39)
    expect(await store.verify()).toMatchObject({ ok: true })
    const reason = { code: 'ERR_HISTORY_HIDDEN', version: 37 }
    const count = { initial: () => 0, apply: (count: number) => count + 1 }
    await expect(store.load(count, 'sensor')).rejects.toMatchObject(reason)
  })
})
