// The HTTP clients of this release and of df73c5cd, each on a server of the other.
// @module-tag releases
import { execFile } from 'node:child_process'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'

const [older, current] = [folderOf('df73c5cd'), resolve('.')]
const entryOf = (root: string, file: string) =>
  JSON.stringify(pathToFileURL(join(root, 'dist', file)))

test.runIf(isBuilt('df73c5cd')).each([
  ['client', older, current],
  ['server', current, older],
])(
  'a %s of df73c5cd works with this release',
  { timeout: 60_000 },
  async (_, ofClient, ofServer) => {
    const code = `
    const { Store } = await import(${entryOf(ofServer, 'index.js')})
    const { connect } = await import(${entryOf(ofClient, 'src/client/index.js')})
    const store = await Store.memory()
    const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
    const client = connect(url, { token: () => token })
    await client.append({ entity: 'a', fact: 'f', contentType: 'application/json', payload: Buffer.from('[\\n1]') })
    const count = { initial: () => 0, apply: (events) => events + 1 }
    const seen = [(await client.execute(count, 'a', () => ({ fact: 'f' }))).state, await client.load(count, 'a')]
    for await (const event of client.subscribe()) if (seen.push(event.payload, 'payloadText' in event.toJSON())) break
    await client.consumers.create('jobs')
    await client.consumers.receive('jobs', { waitMs: 20000 })
    seen.push(await client.consumers.settle('jobs', { retry: [0] }), (await client.latest(['a', 'b']))[0].version)
    console.log(JSON.stringify(seen))
    await store.close()`
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--input-type=module',
      '-e',
      code,
    ])
    expect(JSON.parse(stdout)).toEqual([
      2,
      { state: 2, version: 1 },
      [1],
      false,
      { ignored: [] },
      1,
    ])
  },
)
