// Failures of the disk and of the engine, as an application sees them. The addon is the real one, on a disk that fails
// on request.
// @module-tag faults
import { beforeAll, describe, expect, test, vi } from 'vitest'
import addon from '#binding'
import { run } from '../helpers/child.js'
import {
  addonWithFaults,
  EDQUOT,
  EIO,
  ENOSPC,
  type Fault,
  PANIC,
  rehearsal,
} from '../helpers/rehearsal.js'
import { temporaryFolder } from '../helpers/stores.js'

vi.setConfig({ testTimeout: 90_000 })
// Building the addon may take minutes.
beforeAll(addonWithFaults, 600_000)

const POISONED = 'ERR_POISONED unknown'
const LOG = '.seg'
/** The segment in use. A failure of the next one harms nothing. */
const FIRST = '0000000001.seg'
/** The files of all segments, with those that are being made. */
const SEGMENTS = '/segments/'
const FOREVER = 1_000_000

/** The results of every failure of the log. */
const poisoned = {
  reasons: [POISONED],
  later: [POISONED, POISONED],
  readable: true,
  closed: POISONED,
  missing: 0,
  halves: 0,
  verified: true,
}
/** The results where nothing has failed. */
const unharmed = {
  ...poisoned,
  rejected: 0,
  reasons: [],
  later: ['nothing', 'nothing'],
  closed: 'nothing',
}

async function poisons(fault: Fault, options = {}): Promise<void> {
  const found = await rehearsal(fault, options)
  expect(found).toMatchObject({ ...poisoned, reopened: ['nothing'], unmet: 0 })
  expect(found.rejected).toBeGreaterThan(0)
  expect(found.events).toBe(found.appended)
}

describe('a panic', () => {
  test.each<[string, Fault, object]>([
    ['in a write', { operation: 'write_at', path: LOG, errno: PANIC }, {}],
    [
      'in a store into mapped memory',
      { operation: 'store', path: LOG, errno: PANIC },
      { durability: 'none' },
    ],
    ['in a sync', { operation: 'sync', path: LOG, errno: PANIC }, {}],
    [
      'in a sync that nobody waits for',
      { operation: 'sync', path: LOG, errno: PANIC },
      { durability: 'interval', fsyncIntervalMs: 1 },
    ],
    [
      'in the next write after some',
      { operation: 'write_at', path: LOG, errno: PANIC, skip: 3 },
      {},
    ],
    [
      'in maintenance, which allocates',
      { operation: 'allocate', path: SEGMENTS, errno: PANIC },
      {},
    ],
    [
      'in maintenance, at the manifest',
      { operation: 'rename', path: 'MANIFEST', errno: PANIC },
      {},
    ],
    ['in maintenance, at an index', { operation: 'open', path: '/runs/', errno: PANIC }, {}],
    ['in storing HEAD', { operation: 'write_at', path: 'HEAD', errno: PANIC, times: 2 }, {}],
  ])(
    '%s rejects what is pending, and the next opener finds all that was acknowledged',
    (_, fault, options) => poisons(fault, options),
  )

  test('while closing frees the directory all the same', async () => {
    const ended = await run(
      `import { createRequire } from 'node:module'
      const faults = createRequire(import.meta.url)(process.env.TETRALOG_ADDON)
      const [, folder] = process.argv
      for (const durability of ['none', 'sync']) {
        for (const operation of ['sync', 'write_at', 'release', 'remove']) {
          const store = await Store.open(folder, { durability })
          await store.append({ entity: 'a', fact: 'f' })
          faults.injectFault(operation, '', 0, 0, 1)
          const closed = await store.close().then(() => undefined, ({ code }) => code)
          if (closed !== undefined && closed !== 'ERR_POISONED') console.log(operation, closed)
          faults.clearFaults()
        }
      }
      const store = await Store.open(folder)
      console.log(await store.head(), (await store.verify()).ok)
      await store.close()`,
      [temporaryFolder()],
      [],
      60_000,
      { TETRALOG_ADDON: await addonWithFaults() },
    )
    expect(ended).toMatchObject({ code: 0, stdout: '7 true\n' })
  })

  test('while opening rejects it, and the next try works', async () => {
    const found = await rehearsal({ operation: 'sync', path: LOG, errno: PANIC, times: FOREVER })
    expect(found).toMatchObject({ ...poisoned, reopened: [POISONED, 'nothing'] })
    expect(found.events).toBe(found.appended)
  })
})

describe('an error', () => {
  test.each<[string, Fault, object]>([
    ['of a write that wrote a half', { operation: 'write_at', path: LOG, errno: EIO }, {}],
    ['of a write, for want of space', { operation: 'write_at', path: LOG, errno: ENOSPC }, {}],
    ['of a sync, once', { operation: 'sync', path: LOG, errno: EIO }, {}],
    ['of a sync, for want of space', { operation: 'sync', path: LOG, errno: ENOSPC }, {}],
    [
      'of a sync that nobody waits for',
      { operation: 'sync', path: FIRST, errno: EIO },
      { durability: 'interval', fsyncIntervalMs: 1 },
    ],
    [
      'of the sync of a full file',
      { operation: 'sync', path: FIRST, errno: EIO },
      { durability: 'none' },
    ],
  ])(
    '%s rejects what is pending, and the next opener finds all that was acknowledged',
    (_, fault, options) => poisons(fault, options),
  )

  test('that lasts fails the next opening too, with the reason, until the disk works', async () => {
    const found = await rehearsal({ operation: 'sync', path: LOG, errno: EIO, times: FOREVER })
    expect(found).toMatchObject({ ...poisoned, reopened: ['ERR_IO false', 'nothing'] })
    expect(found.events).toBe(found.appended)
  })

  test.each<[string, Fault]>([
    ['of an index', { operation: 'rename', path: '/runs/', errno: EIO, times: FOREVER }],
    ['of HEAD', { operation: 'write_at', path: 'HEAD', errno: EIO, times: FOREVER }],
    ['of giving space back', { operation: 'release', path: LOG, errno: EIO, times: FOREVER }],
  ])('%s harms nothing', async (_, fault) => {
    const found = await rehearsal(fault)
    expect(found).toMatchObject(unharmed)
    expect(found.unmet).toBeLessThan(FOREVER)
    expect(found.events).toBe(found.appended)
  })
})

test.each([
  ['there is no space', ENOSPC],
  ['a quota is used up', EDQUOT],
])(
  'where %s for a segment, appends are refused until there is, and reads go on',
  async (_, errno) => {
    const found = await rehearsal({ operation: 'allocate', path: SEGMENTS, errno, times: FOREVER })
    const full = 'ERR_DISK_FULL false'
    const later = [full, found.later[1]]
    expect(found).toMatchObject({ ...unharmed, rejected: found.rejected, reasons: [full], later })
    expect(found.rejected).toBeGreaterThan(0)
    expect(found.events).toBe(found.appended)
  },
)

test('without room for the reserve, appends are refused, but a deletion and a compaction work', async () => {
  const program = `
    import { createRequire } from 'node:module'
    const faults = createRequire(import.meta.url)(process.env.TETRALOG_ADDON)
    const store = await Store.open(process.argv[1], { segmentMaxBytes: 1 << 20 })
    const append = () => store.append({ entity: 'a', fact: 'f', payload: 'x'.repeat(100_000) })
    const outcome = () => append().then(() => 'stored', ({ code }) => code)
    for (let nth = 0; nth < 15; nth++) await append()
    faults.injectFault('allocate', 'RESERVE', ${ENOSPC}, 0, ${FOREVER})
    let events = 15
    while (await outcome() === 'stored') events++
    await store.delete('a')
    const left = events - (await store.compact()).events
    faults.clearFaults()
    console.log(JSON.stringify([left, await outcome(), (await store.verify()).ok]))
    await store.close()`
  const env = { TETRALOG_ADDON: await addonWithFaults() }
  const { stdout, stderr } = await run(program, [temporaryFolder()], [], 60_000, env)
  expect([stderr, stdout]).toEqual(['', '[0,"stored",true]\n'])
})

test.each<[string, string, string]>([
  ['synced', 'sync', '/segments/0000000002.'],
  ['listed', 'rename', 'MANIFEST'],
  ['made durable by its name', 'sync_dir', 'segments'],
])(
  'where the next segment cannot be %s, appends are refused, and nothing is lost',
  async (_, operation, path) => {
    const found = await rehearsal({ operation, path, errno: EIO, times: FOREVER })
    const refused = 'ERR_IO false'
    const later = [refused, found.later[1]]
    expect(found).toMatchObject({
      ...unharmed,
      rejected: found.rejected,
      reasons: [refused],
      later,
    })
    expect(found.rejected).toBeGreaterThan(0)
    expect(found.events).toBe(found.appended)
  },
)

test('a directory on a network file system is refused, unless it is asked for', async () => {
  const folder = temporaryFolder()
  const ended = await run(
    `import { createRequire } from 'node:module'
    const faults = createRequire(import.meta.url)(process.env.TETRALOG_ADDON)
    faults.injectFault('network', process.argv[1], 5, 0, 2)
    const path = process.argv[1] + '/data/store'
    for (const readOnly of [false, true]) {
      const error = await Store.open(path, { readOnly }).catch((error) => error)
      console.log(error.code, error.errno, error.message.includes('(NFS)'))
    }
    const store = await Store.open(path, { networkFileSystem: true })
    console.log((await store.append({ entity: 'a', fact: 'f' })).position)
    await store.close()`,
    [folder],
    [],
    60_000,
    { TETRALOG_ADDON: await addonWithFaults() },
  )
  const refused = 'ERR_IO EOPNOTSUPP true\n'
  expect(ended).toMatchObject({ code: 0, stdout: `${refused}${refused}0\n` })
})

test('a panic in a native call is an error of that call, with the code that src/core/errors/errors.ts expects', async () => {
  const ended = await run(
    `import { createRequire } from 'node:module'
    const faults = createRequire(import.meta.url)(process.env.TETRALOG_ADDON)
    try { faults.panicNow() } catch (error) { console.log(error.code, error.message) }`,
    [],
    [],
    60_000,
    { TETRALOG_ADDON: await addonWithFaults() },
  )
  expect(ended).toMatchObject({ code: 0, stdout: 'GenericFailure as the test has asked for\n' })
})

test('the published addon has no way to cause failures', () => {
  expect(Object.keys(addon)).not.toContain('injectFault')
})

test('a shared store goes on after its writer was poisoned, with a writer that has recovered the log', async () => {
  const source = `
    const { createRequire } = await import('node:module')
    const faults = createRequire(import.meta.url)(process.env.TETRALOG_ADDON)
    const store = await Store.open(process.argv[1], { shared: true })
    const event = (nth) => ({ entity: 'a', fact: 'f', id: '00000000-0000-4000-8000-00000000000' + nth })
    await store.append(event(0))
    faults.injectFault('sync', '${FIRST}', ${EIO}, 0, 1)
    const { code, written } = await store.append(event(1)).catch((error) => error)
    await store.append(event(1))
    await store.append(event(2))
    const { ok, events } = await store.verify()
    await store.close()
    console.log(code, written, ok, events)`
  const env = { TETRALOG_ADDON: await addonWithFaults() }
  expect(await run(source, [temporaryFolder()], [], 60_000, env)).toMatchObject({
    stdout: `${POISONED} true 3\n`,
    stderr: '',
  })
})
