// Pull consumers of this release on a server of df73c5cd, which refuses options that it does not know.
// @module-tag releases
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { atEnd } from '../helpers/cleanup.js'

vi.setConfig({ testTimeout: 60_000 })

/** Connects to a new server of the earlier release, which has one event. */
async function connectToOlder(): Promise<Store> {
  const entry = pathToFileURL(join(folderOf('df73c5cd'), 'dist', 'index.js'))
  const code = `
    const { Store } = await import(${JSON.stringify(entry)})
    const store = await Store.memory()
    await store.append({ entity: 'job', fact: 'f' })
    console.log(JSON.stringify(await store.serve({ host: '127.0.0.1', port: 0 })))`
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  atEnd(() => (child.kill('SIGKILL') ? exited : Promise.resolve()))
  const [line] = await once(createInterface(child.stdout), 'line')
  const { url, token } = JSON.parse(line)
  return Store.connect(url, { token })
}

describe.runIf(isBuilt('df73c5cd'))('on a server of the release df73c5cd', () => {
  test('a pull consumer is created, and its event is received and settled', async () => {
    await using store = await connectToOlder()
    await store.consumers.create('c', {})
    const leases = await store.consumers.receive('c', { waitMs: 20_000 })
    expect(leases.map(({ event }) => event.entity)).toEqual(['job'])
    const done = leases.map(({ lease }) => lease)
    expect(await store.consumers.settle('c', { done })).toEqual({ ignored: [] })
  })

  test('a worker joins and handles the event', async () => {
    await using store = await connectToOlder()
    const handled: string[] = []
    await using worker = await store.consume('c', {}, ({ entity }) => void handled.push(entity), {
      distribute: true,
    })
    await worker.upTo()
    expect(handled).toEqual(['job'])
  })
})
