// How the command `tetralog` ends when somebody stops it, or does not read on.
// @module-tag slow
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { startCommand } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
let data: string

beforeEach(async () => {
  data = join(temporaryFolder(), 'data')
  const store = await openStore(data, { durability: 'none' })
  const events = Array.from({ length: 1000 }, () => ({
    entity: 'e',
    fact: 'f',
    payload: 'x'.repeat(3000),
  }))
  for (let n = 0; n < 20; n++) await store.append(events)
  await store.close()
})

/** Lets the commands of this test signal themselves once a folder has a file. A signal from here could come after their end. */
function signalAtFile(signal: string, folder: string): void {
  const watcher = `
    import { readdirSync } from 'node:fs'
    import { isMainThread } from 'node:worker_threads'
    const timer = isMainThread && setInterval(() => {
      if (readdirSync(${JSON.stringify(folder)}).length === 0) return
      clearInterval(timer)
      process.kill(process.pid, '${signal}')
    }, 1).unref()`
  vi.stubEnv('NODE_OPTIONS', `--import=data:text/javascript,${encodeURIComponent(watcher)}`)
  onTestFinished(() => void vi.unstubAllEnvs())
}

describe.each(SIGNALS)('%s', (signal) => {
  const code = 128 + constants.signals[signal]

  test.each([
    ['export', 'events.ndjson', []],
    ['export', 'events.json', ['--format', 'cloudevents']],
    ['delete', 'archive.ndjson', ['--entity', 'e', '--yes', '--archive']],
  ])('ends %s into %s, and leaves no file', async (command, name, more) => {
    const folder = temporaryFolder()
    const file = join(folder, name)
    signalAtFile(signal, folder)
    const { ended } = startCommand([command, data, ...more, file].flat())
    expect(await ended).toMatchObject({ code, stdout: '', stderr: '' })
    expect(readdirSync(folder)).toEqual([])
  })

  test('ends follow while it waits', async () => {
    const { process: child, ended } = startCommand(['follow', data, '--after', '19998'])
    await once(child.stdout as NodeJS.ReadableStream, 'data')
    child.kill(signal)
    expect(await ended).toMatchObject({ code, stderr: '' })
  })
})

test('follow ends when its reader has gone, without a further event', async () => {
  const { process: child, ended } = startCommand(['follow', data, '--after', '19998'])
  child.stdout?.once('data', () => child.stdout?.destroy())
  expect(await ended).toMatchObject({ code: 0, stderr: '' })
})

test('a mistake keeps its exit code if nobody reads the messages', async () => {
  const { process: child, ended } = startCommand(['raed', data])
  child.stderr?.destroy()
  expect(await ended).toMatchObject({ code: 2 })
})
