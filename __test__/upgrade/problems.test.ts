// `problems()` beside the release fc519dbe, whose writer makes no report.
// @module-tag releases
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { PermanentError } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { serverProcess } from '../helpers/lone-callers.js'
import { openStore } from '../helpers/stores.js'
import { connected, writerOf } from '../rpc/processes.js'

const OLDER = pathToFileURL(join(folderOf('fc519dbe'), 'dist/index.js')).href

test.runIf(isBuilt('fc519dbe')).each(['client', 'guest'])(
  'a %s says what an older writer cannot tell, and lists the rest',
  async (way) => {
    const { url, place } = await serverProcess({ main: OLDER })
    const writer = writerOf(place.folder)
    const store = await (way === 'client'
      ? connected(url)
      : openStore(place.folder, { shared: true }))
    await store.append({ entity: 'order:1', fact: 'placed' })
    const failing = () => Promise.reject(new PermanentError('no such address'))
    await (await store.consume('mailer', {}, failing, { onParked() {} })).upTo()
    expect(await store.problems()).toMatchObject([
      { code: 'UNKNOWN', name: 'writer' },
      { code: 'DEAD_LETTERS', name: 'mailer' },
    ])
    expect(writerOf(place.folder)).toBe(writer)
  },
)
