// A folder whose locks do not reach its other side, as between a host and a container. bindfs plays that folder.
import { spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, type TestContext, test } from 'vitest'
import { Store } from '../../index.js'
import { run } from '../helpers/child.js'
import { atEnd } from '../helpers/cleanup.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const REFUSED = { code: 'ERR_LOCKED', message: expect.stringContaining('delete the store') }

/** Makes a closed store whose last writer ran on another machine's mount, and did not close it. */
async function abandoned(): Promise<string> {
  const path = temporaryFolder()
  await (await openStore(path)).close()
  writeFileSync(join(path, 'LOCK'), `${'7'.padEnd(20)}\n0123456789abcdef\nfedcba9876543210\n`)
  return path
}

test('a store whose writer is out of reach is not taken over or repaired, but can be read', async () => {
  const path = await abandoned()
  await expect(openStore(path)).rejects.toMatchObject(REFUSED)
  await expect(Store.repair(path)).rejects.toMatchObject(REFUSED)
  await openStore(path, { readOnly: true })
  rmSync(join(path, 'LOCK'))
  await openStore(path)
})

test('a shared store is not taken over either', { tags: 'slow' }, async () => {
  await expect(openStore(await abandoned(), { shared: true })).rejects.toMatchObject(REFUSED)
})

test('networkFileSystem relies on the locks alone', async () => {
  const path = await abandoned()
  await (await openStore(path, { networkFileSystem: true })).close()
  await openStore(path)
})

function bothSides({ skip }: TestContext): { host: string; container: string } {
  const folder = temporaryFolder()
  const [host, container] = [join(folder, 'host'), join(folder, 'container')]
  for (const side of [host, container]) mkdirSync(side)
  if (spawnSync('bindfs', ['--no-allow-other', host, container]).status !== 0)
    skip('needs bindfs, and the right to mount with FUSE')
  atEnd(async () => spawnSync('fusermount', ['-uz', container]))
  return { host, container }
}

test('through FUSE, each side is refused until the other has closed the store', async (context) => {
  const { host, container } = bothSides(context)
  for (const [first, second] of [
    [host, container],
    [container, host],
  ] as const) {
    const store = await openStore(first)
    await expect(openStore(second)).rejects.toMatchObject(REFUSED)
    await store.append({ entity: 'a', fact: 'f' })
    await store.close()
  }
})

test('on FUSE, a killed writer is taken over through the same mount', async (context) => {
  const { host, container } = bothSides(context)
  await run(`await Store.open(process.argv[1]); process.kill(process.pid, 'SIGKILL')`, [container])
  await expect(openStore(host)).rejects.toMatchObject(REFUSED)
  await (await openStore(container)).close()
})
