// Waiting for another writer, and folders that are taken away from an open store.
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { Store, type TetralogError } from '../../index.js'
import { start } from '../helpers/child.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const event = { entity: 'a', fact: 'f' }
const wait = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

describe('a store that another writer has', () => {
  test('is opened as soon as that writer closes it, and the event loop runs meanwhile', async () => {
    const folder = temporaryFolder()
    const before = await openStore(folder)
    await before.append(event)
    // Opens more stores than Node's pool has threads, because closing needs one too.
    const waiting = Array.from({ length: 6 }, () => Store.open(folder, { lockTimeoutMs: 20_000 }))
    // If they blocked the event loop, they would time out before these timers have fired.
    for (let turn = 0; turn < 40; turn++) await wait(5)
    await before.close()
    const heads = waiting.map(async (opening) => {
      const store = await opening
      const head = await store.head()
      await store.close()
      return head
    })
    expect(await Promise.all(heads)).toEqual([0, 0, 0, 0, 0, 0])
  })

  test('is waited for no longer than lockTimeoutMs', async () => {
    const folder = temporaryFolder()
    await openStore(folder)
    const started = performance.now()
    await rejected(() => Store.open(folder, { lockTimeoutMs: 100 }), 'ERR_LOCKED')
    expect(performance.now() - started).toBeGreaterThanOrEqual(99)
  })

  test('is waited for until a signal is aborted', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    const reason = new Error('shut down')
    const abort = new AbortController()
    const opening = Store.open(folder, { lockTimeoutMs: 60_000, signal: abort.signal })
    setTimeout(() => abort.abort(reason), 50)
    await expect(opening).rejects.toBe(reason)
    await store.append(event)
  })

  test('is not free before a process that was killed has ended', async () => {
    const folder = temporaryFolder()
    const writer = start(
      `const store = await Store.open(process.argv[1])
      await store.append({ entity: 'a', fact: 'f' })
      console.log('open')
      process.stdin.resume()`,
      [folder],
    )
    await writer.printed('open')
    const opening = openStore(folder, { lockTimeoutMs: 20_000 })
    await wait(50)
    writer.process.kill('SIGKILL')
    expect(await (await opening).head()).toBe(0)
  })
})

test('the error of a locked store names the process that holds the lock, not the last writer', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  expect(await rejected(() => Store.open(folder), 'ERR_LOCKED')).toMatchObject({
    pid: process.pid,
    message: expect.stringContaining('in this process already'),
  })
  await store.close()
  const backup = spawn('flock', ['--no-fork', join(folder, 'LOCK'), 'sleep', '30'])
  try {
    let error: unknown
    while (error === undefined) {
      error = await Store.open(folder).then(
        (store) => store.close(),
        (error) => error,
      )
    }
    expect(error).toMatchObject({ code: 'ERR_LOCKED', pid: backup.pid })
  } finally {
    backup.kill()
  }
})

describe('a folder that is taken away', () => {
  const stale = { code: 'ERR_IO', errno: 'ESTALE', written: false }

  test('ends appends until it is back, and nothing goes into another store there', async () => {
    const [folder, moved] = [join(temporaryFolder(), 'data'), join(temporaryFolder(), 'moved')]
    const store = await openStore(folder)
    await store.append(event)
    renameSync(folder, moved)
    const other = await openStore(folder)
    await wait(1)
    await expect(store.append(event)).rejects.toMatchObject(stale)
    expect(() => store.appendSync(event)).toThrow(expect.objectContaining(stale))
    expect(await store.latest('a')).toMatchObject({ position: 0 })
    expect(await other.head()).toBe(-1)
    await other.close()
    rmSync(folder, { recursive: true })
    renameSync(moved, folder)
    await store.append(event)
    await store.close()
    expect(await (await openStore(folder)).head()).toBe(1)
  })

  test('is reported by close(), if nothing was appended since', async () => {
    const folder = join(temporaryFolder(), 'data')
    const store = await Store.open(folder)
    await store.append(event)
    rmSync(folder, { recursive: true })
    mkdirSync(folder)
    await expect(store.close()).rejects.toMatchObject(stale)
    expect(existsSync(join(folder, 'segments'))).toBe(false)
  })
})

test('events whose files were cut after closing end in errors, not the process', async () => {
  const path = join(temporaryFolder(), 'data')
  const store = await openStore(path)
  for (let i = 0; i < 300; i++) await store.append({ entity: `e:${i}`, fact: `fact ${i}` })
  const events = await store.all().toArray()
  await store.close()
  truncateSync(
    join(path, 'segments', readdirSync(join(path, 'segments')).sort()[0] as string),
    8192,
  )
  const read = (event: (typeof events)[number]) => {
    try {
      return [event.entity, event.fact, event.previousLink.length].join()
    } catch (error) {
      return (error as TetralogError).code
    }
  }
  const answers = events.map(read)
  for (const [i, answer] of answers.entries()) {
    expect([`e:${i},fact ${i},32`, 'ERR_CORRUPT', 'ERR_IO']).toContain(answer)
  }
  expect(answers.at(-1)).toMatch(/^ERR_/)
})
