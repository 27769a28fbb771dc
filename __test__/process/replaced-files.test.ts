// Compaction frees the disk space, even while subscriptions and reads are running.
// @module-tag slow
import { existsSync } from 'node:fs'
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

/** Each holder begins on a store that has the events of day 0, and stays for all later days. */
const PROGRAM = `
  import { readdirSync, readlinkSync, readFileSync } from 'node:fs'
  import { setFlagsFromString } from 'node:v8'
  import { runInNewContext } from 'node:vm'
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc')
  const [path, way] = process.argv.slice(-2)
  const writer = await Store.open(path, { shared: way === 'shared', durability: 'none' })
  const fill = (day) =>
    writer.append(Array.from({ length: 40 }, () => ({ entity: 'day:' + day, fact: 'f' + day, payload: new Uint8Array(100_000) })))
  await fill(0)
  await writer.meta.set('a', 0)
  const store =
    way === 'readOnly' ? await Store.open(path, { readOnly: true })
    : way === 'connected' ? await writer.serve({ host: '127.0.0.1', port: 0 }).then(({ url, token }) => Store.connect(url, { token }))
    : writer
  await store.meta.get('a')

  const kept = []
  for (const match of [{}, { fact: 'f0' }]) {
    const subscription = store.subscribe(match, { from: 'start' })
    void (async () => { for await (const _ of subscription); })()
    await subscription.caughtUp
    const projection = store.project({ initial: () => 0, apply: (n) => n + 1 }, match)
    await projection.upTo()
    kept.push(subscription, projection)
    if (way === 'readOnly') continue
    const consumer = await store.consume('c' + kept.length, match, () => {}, { from: 'start' })
    await consumer.upTo()
    kept.push(consumer)
  }
  if (way !== 'readOnly') {
    const fail = () => Promise.reject(new Error('refused'))
    kept.push(await store.consume('parks', { fact: 'f0' }, fail, { from: 'start', attempts: 1, onRetry() {}, onParked() {} }))
    await kept.at(-1).upTo()
  }
  const paused = store.subscribe({}, { from: 'start' })[Symbol.asyncIterator]()
  const { value: first } = await paused.next()

  for (let day = 0; day < 4; day++) {
    if (day > 0) await fill(day)
    await writer.meta.set('a', day + 1)
    await writer.delete('day:' + day)
    await writer.compact()
  }
  const removedFiles = () => {
    const open = readdirSync('/proc/self/fd').map((fd) => { try { return readlinkSync('/proc/self/fd/' + fd) } catch { return '' } })
    const all = [...open, ...readFileSync('/proc/self/maps', 'utf8').split('\\n')]
    return [...new Set(all.filter((line) => line.includes(path) && /\\.\\w+ \\(deleted\\)$/.test(line)).map((line) => line.split(path)[1]))]
  }
  for (let tries = 0; tries < 300 && removedFiles().length > 0; tries++) {
    collect()
    await new Promise((done) => setTimeout(done, 100))
  }
  console.log(JSON.stringify({ held: removedFiles(), first: first.entity }))
  await Promise.all([paused.return(), ...kept.map((one) => one.close())])
  process.exit()
`

test.runIf(existsSync('/proc/self/fd')).each(['embedded', 'readOnly', 'shared', 'connected'])(
  'followers that wait or pause keep no replaced file: %s',
  async (way) => {
    const { stdout, stderr } = await run(PROGRAM, [temporaryFolder(), way], [], 50_000)
    expect(stderr).toBe('')
    expect(JSON.parse(stdout)).toEqual({ held: [], first: 'day:0' })
  },
  60_000,
)

/** V8 keeps such an event by itself, in the frame of a loop that it optimises. */
const EARLY_EVENT = `
  import { readFileSync } from 'node:fs'
  const path = process.argv.at(-1)
  const store = await Store.open(path, { durability: 'none' })
  const subscription = store.subscribe({ fact: 'wanted' })
  let [early, count] = [undefined, 0]
  void (async () => { for await (const event of subscription) if (++count === 2) early = event })()
  let previous
  for (let round = 0; round < 100; round++) {
    const event = { entity: 'user:' + round, fact: 'wanted', tags: ['tag:' + round], payload: { round } }
    const { position } = await store.append([event, { entity: 'other', fact: 'other', payload: new Uint8Array(40_000) }, event])
    if (round === 0) previous = (await store.stream('user:0').toArray())[0].link.slice()
    while (subscription.position < position) await new Promise(setImmediate)
  }
  await store.delete({ fact: ['wanted', 'other'] })
  await store.compact()
  const held = () => readFileSync('/proc/self/maps', 'utf8').split('\\n').filter((line) => line.includes(path) && line.endsWith('(deleted)'))
  for (let tries = 0; tries < 300 && held().length > 0; tries++) {
    await new Promise((done) => setTimeout(done, 100))
  }
  const fields = ({ entity, tags, payload, previousLink }) => [entity, tags, payload, Buffer.compare(previousLink, previous)]
  console.log(JSON.stringify([held(), fields(early), fields(early.detach())]))
  await store.close()
`

test.runIf(existsSync('/proc/self/maps'))(
  'an early event of a subscription keeps no replaced file, and stays readable',
  async () => {
    const { stdout, stderr } = await run(EARLY_EVENT, [temporaryFolder()], [], 50_000)
    const fields = ['user:0', ['tag:0'], { round: 0 }, 0]
    expect(stderr).toBe('')
    expect(JSON.parse(stdout)).toEqual([[], fields, fields])
  },
  60_000,
)

const OLD_EVENT = `
  import { readFileSync } from 'node:fs'
  const path = process.argv.at(-1)
  const store = await Store.open(path, { durability: 'none' })
  const fill = (day) =>
    store.append(Array.from({ length: 40 }, () => ({ entity: 'day:' + day, fact: 'f', payload: new Uint8Array(100_000) })))
  await fill(0)
  const [old, paused] = [await store.latest('day:0'), store.all()[Symbol.asyncIterator]()]
  await paused.next()
  for (let day = 0; day < 6; day++) {
    if (day > 0) await fill(day)
    await store.delete('day:' + day)
    await store.compact()
  }
  // The segments of the last days, which neither of them has read.
  const isLate = (line) => line.endsWith('(deleted)') && Number(line.split(path + '/segments/')[1]?.slice(0, 10)) > 5
  const late = () => readFileSync('/proc/self/maps', 'utf8').split('\\n').filter(isLate)
  for (let tries = 0; tries < 100 && late().length > 0; tries++) {
    gc()
    await new Promise((done) => setTimeout(done, 100))
  }
  console.log(late().length, old.entity, old.previousLink.length, (await paused.next()).value.entity)
`

test.runIf(existsSync('/proc/self/maps'))(
  'an old event and a paused read keep only the files of their time, and stay readable',
  async () => {
    const ended = await run(OLD_EVENT, [temporaryFolder()], ['--expose-gc'], 50_000)
    expect(ended).toMatchObject({ stderr: '', stdout: '0 day:0 32 day:0\n' })
  },
  60_000,
)

/** The writer removes derived files without a compaction too. `held()` waits until the idle reader has let go of them. */
const DERIVED_FILES = `
  import { readdirSync, readFileSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  const path = process.argv.at(-1)
  const mapped = (ending) =>
    readFileSync('/proc/self/maps', 'utf8').split('\\n').filter((line) => line.includes(path) && line.endsWith(ending))
  const hasFile = (ending) => readdirSync(path + '/runs').some((name) => name.endsWith(ending))
  const until = async (isDone) => { for (let tries = 0; tries < 200 && !isDone(); tries++) await sleep(100) }
  const held = (ending) => until(() => mapped(ending + ' (deleted)').length === 0).then(() => mapped(ending + ' (deleted)'))

  const writer = await Store.open(path, { durability: 'none', segmentMaxBytes: 32 << 20 })
  const index = { name: 'numbers', on: 'payload.n' }
  await writer.indexes.create(index)
  for (let n = 0; !hasFile('.values') || !hasFile('.run'); n++)
    await writer.append(Array.from({ length: 5000 }, () => ({ entity: 'a', fact: 'f', payload: { n } })))
  const reader = await Store.open(path, { readOnly: true })
  const query = () => reader.query({ payload: { n: 0 } }).count()
  const found = { counts: [await query()] }

  await writer.indexes.delete('numbers')
  await until(() => !hasFile('.values'))
  await writer.indexes.create(index)
  await until(() => hasFile('.values'))
  found.rebuilt = await held('.values')
  found.counts.push(await query())

  await writer.indexes.delete('numbers')
  await until(() => !hasFile('.values'))
  found.deleted = await held('.values')

  for (let nth = 0; nth < 400; nth++) await writer.append({ entity: 'b', fact: 'f', payload: new Uint8Array(100_000) })
  await reader.latest('b')
  await until(() => !readdirSync(path + '/runs').some((name) => /^0+1-.*\\.run$/.test(name)))
  found.sealed = (await held('.run')).filter((line) => /\\/0+1-/.test(line))
  found.counts.push(await query())
  console.log(JSON.stringify(found))
`

test.runIf(existsSync('/proc/self/maps'))(
  'an idle reader keeps neither the files of a deleted index nor the runs of a sealed segment',
  async () => {
    const { stdout, stderr } = await run(DERIVED_FILES, [temporaryFolder()], [], 110_000)
    expect(stderr).toBe('')
    const counts = [5000, 5000, 5000]
    expect(JSON.parse(stdout)).toEqual({ counts, rebuilt: [], deleted: [], sealed: [] })
  },
  120_000,
)

/** The newest segment ends with a tombstone, and becomes cold again before the compaction renews the key index. */
const COLD_SEGMENTS = `
  import { randomBytes } from 'node:crypto'
  import { readdirSync, readFileSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  import { pathToFileURL } from 'node:url'
  const [path, objects] = process.argv.slice(-2)
  const until = async (isDone) => { for (let tries = 0; tries < 200 && !isDone(); tries++) await sleep(100) }
  const held = () =>
    readFileSync('/proc/self/maps', 'utf8').split('\\n').filter((line) => line.includes(path + '/runs/') && line.endsWith('(deleted)'))

  const bucket = { url: pathToFileURL(objects).href, localBytes: 0 }
  const writer = await Store.open(path, { bucket, segmentMaxBytes: 1 << 20 })
  for (let nth = 0; nth < 85; nth++)
    await writer.append(Array.from({ length: 100 }, (_, n) => ({ entity: 'e' + n, fact: 'f', payload: randomBytes(1000) })))
  await writer.append({ entity: 'last', fact: 'f' })
  await until(() => readdirSync(path + '/segments').filter((name) => name.endsWith('.cold')).length >= 8)
  const reader = await Store.open(path, { readOnly: true, bucket })
  await writer.delete('e1')
  await writer.compact()
  await until(() => held().length === 0)
  console.log(JSON.stringify({ held: held(), events: await reader.stream('e2').count() }))
  await reader.close()
  await writer.close()
`

test.runIf(existsSync('/proc/self/maps'))(
  'an idle reader takes over the key index that a compaction of cold segments has renewed',
  async () => {
    const ended = await run(COLD_SEGMENTS, [temporaryFolder(), temporaryFolder()], [], 110_000)
    expect(ended.stderr).toBe('')
    expect(JSON.parse(ended.stdout)).toEqual({ held: [], events: 85 })
  },
  120_000,
)
