// Handlers that end their process.
import { describe, expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

const KILL = "process.kill(process.pid, 'SIGKILL')"

const OPEN = 'const store = await Store.open(folder)'
/** Its timers never fire. Periodic saves and the timeout of the search make the number of deaths depend on the machine's speed. */
const OPEN_WITHOUT_TIMERS = `
    import { systemTime } from './dist/src/core/loop/time.js'
    import { Store as Unbundled } from './dist/src/store.js'
    const { after } = systemTime
    systemTime.after = (ms, callback) => after(ms > 0 ? Infinity : 0, callback)
    const store = await Unbundled.open(folder)`

/** Starts the consumer again until it gets through. Returns the number of its deaths, and what it has parked. */
async function supervised(
  folder: string,
  handler: string,
  options: object,
  most: number,
  open = OPEN,
) {
  const program = `
    const [folder, deaths] = [process.argv[1], Number(process.argv[2])]
    ${open}
    const consumer = await store.consume('work', {}, ${handler}, { from: 'start', ...${JSON.stringify(options)}, onRetry() {}, onParked() {} })
    await consumer.upTo()
    await store.close()`
  for (let deaths = 0; deaths <= most; deaths++) {
    const { code, signal, stderr } = await run(program, [folder, `${deaths}`])
    if (signal === 'SIGKILL') continue
    expect([code, stderr]).toEqual([0, ''])
    const { consumers } = await openStore(folder)
    expect((await consumers.get('work'))?.lag).toBe(0)
    return { deaths, parked: await consumers.parked('work').toArray() }
  }
  return expect.fail(`it has died more than ${most} times`)
}

async function folderWith(entities: number): Promise<string> {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(Array.from({ length: entities }, (_, nth) => eventsOf(`e${nth}`, 1)).flat())
  await store.close()
  return folder
}

describe.skipIf(process.platform === 'win32')('a consumer whose process is killed', () => {
  test('parks the event that does it after its attempts, and none that ran beside it', async () => {
    const handler = `async ({ entity }) => {
      await new Promise((resolve) => setTimeout(resolve, entity === 'e2' ? 1 : 20))
      if (entity === 'e2') ${KILL}
    }`
    const { parked } = await supervised(
      await folderWith(6),
      handler,
      { attempts: 3, concurrency: 6 },
      6,
    )
    expect(parked).toMatchObject([
      { key: 'e2', attempts: 3, error: expect.stringContaining('ended 3 times') },
    ])
  }, 120_000)

  test.each([{}, { due: {} }])(
    'parks one that does it from a callback, beside other handlers: %j',
    { tags: 'slow', timeout: 120_000 },
    async (options) => {
      const handler = `({ entity }) => {
      if (entity === 'e1') setTimeout(() => ${KILL}, 150)
      return new Promise((resolve) => setTimeout(resolve, entity === 'e1' ? 2000 : 200))
    }`
      const { parked } = await supervised(
        await folderWith(4),
        handler,
        { ...options, attempts: 2, concurrency: 4 },
        6,
      )
      expect(parked).toMatchObject([{ position: 1 }])
    },
  )

  test('finds it among thousands that are handled between two saves', {
    tags: 'slow',
    timeout: 120_000,
  }, async () => {
    const handler = `({ entity }) => { if (entity === 'e4000') ${KILL} }`
    const folder = await folderWith(5000)
    const { parked } = await supervised(folder, handler, { attempts: 1 }, 8, OPEN_WITHOUT_TIMERS)
    expect(parked.map(({ key }) => key)).toEqual(['e4000'])
  })

  test('parks nothing when each kill hits another event', {
    tags: 'slow',
    timeout: 120_000,
  }, async () => {
    const handler = `({ position }) => { if (deaths < 4 && position === deaths) ${KILL} }`
    expect(await supervised(await folderWith(5), handler, { attempts: 1 }, 4)).toEqual({
      deaths: 4,
      parked: [],
    })
  })
})
