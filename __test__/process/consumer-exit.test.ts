import { expect, test } from 'vitest'
import { run, start } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

const CONSUME = `
const store = await Store.open(process.argv[1])
await store.append({ entity: 'a', fact: 'f' })
const consumer = await store.consume('c', {}, () => {}, { from: 'start' })
await consumer.upTo()
`

test('a consumer keeps its process alive, unless it is unref’d', async () => {
  const waiting = start(`${CONSUME}console.log('done')`, [temporaryFolder()])
  await waiting.printed('done')
  // A process that has nothing to wait for would end long before this one.
  const other = await run(`${CONSUME}consumer.unref(); console.log('done')`, [temporaryFolder()])
  expect(other).toMatchObject({ code: 0, stdout: 'done\n', stderr: '' })
  expect(waiting.process.exitCode).toBe(null)
  waiting.process.kill()
  await waiting.ended
})

test('a consumer that stops and that nobody looks after is reported', async () => {
  const ended = await run(
    `const store = await Store.open(process.argv[1])
    await store.append({ entity: 'a', fact: 'f' })
    const fail = () => { throw new Error('boom') }
    await store.consume('c', {}, fail, { from: 'start', attempts: 1, onExhausted: 'stop' })`,
    [temporaryFolder()],
  )
  expect(ended.code).toBe(1)
  expect(ended.stderr).toContain('boom')
})

test('a reset that appends keeps its process alive until it has settled', async () => {
  const source = `
    const store = await Store.open(process.argv[1])
    await (await store.consume('work', {}, () => {}, { from: 'start' })).close()
    for (let n = 0; n < 20; n++) await store.consumers.reset('work', { from: 'start', again: true })
    console.log('done')`
  expect(await run(source, [temporaryFolder()])).toMatchObject({ code: 0, stdout: 'done\n' })
})
