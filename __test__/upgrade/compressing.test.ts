// The last release without compression beside a store with compressed segments.
// @module-tag releases
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeEach, expect, test, vi } from 'vitest'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { run, start } from '../helpers/child.js'
import { COMPRESSING, compression, fillSegments, SMALL } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

vi.setConfig({ testTimeout: 120_000 })
beforeEach(({ skip }) => skip(!isBuilt('c4ead1f1')))

const OLD = pathToFileURL(join(folderOf('c4ead1f1'), 'dist/index.js')).href
const LOAD = `
  const { Store: Old } = await import('${OLD}')
  const tell = (promise) => promise.then(console.log, ({ code, message }) => console.log(code, message))
  const [folder, other] = process.argv.slice(1)`
const REFUSED = expect.stringMatching(/^ERR_FORMAT .*open the store with a newer version/)

test('it refuses the store and leaves it unchanged, and opens its backup', async () => {
  const [folder, backup] = [temporaryFolder(), temporaryFolder()]
  const first = await openStore(folder, COMPRESSING)
  await fillSegments(first)
  await compression(folder)
  await first.backup(backup)
  await first.close()
  const program = `${LOAD}
    for (const options of [{}, { readOnly: true }, { shared: true }]) await tell(Old.open(folder, options))
    await tell(Old.repair(folder))
    const copy = await Old.open(other)
    console.log((await copy.verify()).events)
    await copy.close()`
  const { stdout } = await run(program, [folder, backup], [], 100_000)
  expect(stdout.trimEnd().split('\n')).toEqual([REFUSED, REFUSED, REFUSED, REFUSED, '3500'])
  expect(await (await openStore(folder)).verify()).toMatchObject({ ok: true, events: 3500 })
})

/** It looks for the file that it was following before it reads the manifest. */
const MOVED = expect.stringMatching(/^ERR_IO .*close the store and open it again/)

test.each([
  { which: 'an older', error: REFUSED },
  { which: 'its current', error: MOVED },
])(
  'a running reader stops without reporting damage when $which segment is compressed',
  async ({ which, error }) => {
    const folder = temporaryFolder()
    const isOlder = which === 'an older'
    const compressAfterBytes = isOlder ? 4_500_000 : 0
    const writer = await openStore(folder, { ...SMALL, compressAfterBytes })
    if (isOlder) await fillSegments(writer)
    const program = `${LOAD}
      const store = await Old.open(folder, { readOnly: true })
      console.log('open')
      for await (const _ of process.stdin);
      // It checks its file once a second.
      await new Promise((resolve) => setTimeout(resolve, 1100))
      await tell(store.all().toArray().then(({ length }) => length))
      console.log(store.damage.length)
      await store.close()
      await tell(Old.open(folder, { readOnly: true }))`
    const old = start(program, [folder], [], 100_000)
    await old.printed('open')
    await fillSegments(writer)
    await compression(folder, 2)
    old.process.stdin?.end()
    expect((await old.ended).stdout.trimEnd().split('\n')).toEqual(['open', error, '0', REFUSED])
  },
)

test('its client reads from a server that compresses', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder, { ...SMALL, compressAfterBytes: 0 })
  await fillSegments(store)
  await compression(folder)
  const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
  const program = `${LOAD}
    const client = await Old.connect(folder, { token: other })
    console.log((await client.all().toArray()).length)
    await client.close()`
  expect((await run(program, [url, token as string], [], 100_000)).stdout).toBe('3500\n')
})
