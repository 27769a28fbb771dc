import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { run } from '../helpers/child.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { bearer, collected, eventually, FOLLOW, objectsIn, PLACED, tokensFile } from './servers.js'

test('serve prints its address and the file of its token, and ends with 0 on SIGTERM', async () => {
  const data = join(temporaryFolder(), 'data')
  const { process: child, ended } = startCommand(['serve', data, '--create', '--port', '0'])
  onTestFinished(() => void child.kill('SIGKILL'))
  let printed = ''
  child.stdout?.on('data', (chunk) => {
    printed += chunk
  })
  const { url, tokenFile } = await eventually(() => JSON.parse(printed))
  const headers = bearer(readFileSync(tokenFile, 'utf8').trim())
  const session = await fetch(`${url}/session`, { headers })
  expect(await session.json()).toEqual({ right: 'admin' })
  await fetch(`${url}/events`, { method: 'POST', headers, body: JSON.stringify(PLACED) })
  const stream = await fetch(`${url}/events`, { headers: { ...FOLLOW, ...headers } })
  child.kill('SIGTERM')
  expect(await stream.text()).toContain('"fact":"placed"')
  const { code, stderr } = await ended
  expect(code).toBe(0)
  expect(objectsIn(stderr)).toMatchObject([
    { event: 'started', url },
    { event: 'stopping' },
    { event: 'stopped' },
  ])
  expect(await (await openStore(data)).head()).toBe(0)
})

test('serve can keep its token and its link out of a log', async () => {
  const words = [
    'serve',
    temporaryFolder(),
    '--create',
    '--port',
    '0',
    '--hide-token',
    '--tokens',
    tokensFile(),
  ]
  const { process: child } = startCommand(words)
  onTestFinished(() => void child.kill('SIGKILL'))
  const got = collected(child.stdout as NodeJS.ReadableStream)
  expect(await eventually(() => Object.keys(JSON.parse(got())))).toEqual(['url'])
})

test('a server whose thread ends comes back with its port and token', {
  tags: 'slow',
}, async () => {
  const { stdout, stderr } = await run(`
    const thread = new Promise((resolve) => process.once('worker', resolve))
    const store = await Store.memory()
    const { url, token } = await store.serve({ port: 0 })
    await (await thread).terminate()
    const ask = () => fetch(url + '/session', { headers: { authorization: 'Bearer ' + token } })
    let answer
    while (!(answer = await ask().catch(() => {}))) await new Promise((done) => setTimeout(done, 50))
    console.log(await answer.text())
    await store.close()`)
  expect(JSON.parse(stdout)).toEqual({ right: 'admin' })
  expect(stderr).toContain('starts again')
})

test('serve fails when the thread of its server ends again and again', {
  tags: 'slow',
}, async () => {
  const source = `
    const { run } = await import('./dist/src/cli/run.js')
    let hasListened = false
    process.on('worker', (thread) => {
      if (hasListened) thread.terminate()
      thread.on('message', ({ listening }) => listening && (hasListened = true) && thread.terminate())
    })
    const words = ['serve', process.argv[1], '--create', '--port', '0']
    process.exitCode = await run(words, process, new AbortController())`
  expect(await run(source, [temporaryFolder()])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('TETRALOG_BUG'),
  })
})

test.each([
  [['--log-level', 'loud'], 2, '--log-level must be debug'],
  [['--create', '--read-only'], 2, '--create is for writing'],
  [['--create', '--schemas', 'missing.mjs'], 2, 'missing.mjs, which does not exist'],
  [['--port', '0'], 1, '--create makes one'],
  [
    ['--create', '--host', '192.0.2.1'],
    2,
    'set tls (--tls-cert and --tls-key), or set insecure: true (--insecure)',
  ],
  [['--create', '--anonymous', '--tokens', 'tokens'], 2, '--anonymous lets every caller'],
  [
    ['--create', '--jwt-secret', 's', '--jwt-default-right', 'admin'],
    2,
    '--jwt-default-right must',
  ],
  [['--create', '--port', '0', '--tls-cert', 'cert.pem'], 2, 'pass both'],
  [['--create', '--port', '70000'], 2, '--port must be an integer from 0 to 65535'],
])('serve %j is refused, and makes no store', async (words, code, problem) => {
  const data = join(temporaryFolder(), 'data')
  const stderr = expect.stringContaining(problem)
  expect(await tetralog(['serve', data, ...words])).toMatchObject({ code, stderr })
  expect(existsSync(data)).toBe(false)
})
