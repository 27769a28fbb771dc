// The file in which the writer of a shared directory publishes its address. This runs on Windows too.
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import {
  announceOpening,
  readDiscoveryFile,
  writeDiscoveryFile,
} from '../../src/remote/shared/discovery-file.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

test('it is replaced while another process is reading it', async () => {
  const folder = temporaryFolder()
  await (await openStore(folder)).close()
  await announceOpening(folder)
  const reader = await open(join(folder, 'LINK'))
  const next = { socket: 'next', isOutside: true, pid: 1, isShared: true, secret: '', proof: '' }
  await Promise.all([writeDiscoveryFile(folder, next), sleep(200).then(() => reader.close())])
  expect(await readDiscoveryFile(folder)).toEqual(next)
})
