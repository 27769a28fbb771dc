// A store that compresses in the background holds neither the process nor its own memory.
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

const OPEN = 'Store.open(process.argv[1], { compressAfterBytes: 0, lockTimeoutMs: 10_000 })'

test('a process ends by itself with such a store open', async () => {
  const ended = await run(`console.log(await (await ${OPEN}).head())`, [temporaryFolder()])
  expect(ended).toMatchObject({ code: 0, stdout: '-1\n', stderr: '' })
})

test('such a store is collected when it is abandoned, and gives up its lock', {
  tags: 'slow',
}, async () => {
  const program = `
    await (async () => void (await ${OPEN}))()
    await new Promise((resolve) => setTimeout(resolve, 1200))
    const collecting = setInterval(gc, 50)
    await (await ${OPEN}).close()
    clearInterval(collecting)`
  expect(await run(program, [temporaryFolder()], ['--expose-gc'])).toMatchObject({
    code: 0,
    stderr: '',
  })
})
