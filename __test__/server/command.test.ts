import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { startCommand, tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { bearer, eventually, FOLLOW, PLACED } from './servers.js'

test('serve prints its address and token, and ends with 0 on SIGTERM', async () => {
  const data = join(temporaryFolder(), 'data')
  const { process: child, ended } = startCommand(['serve', data, '--create', '--port', '0'])
  onTestFinished(() => void child.kill('SIGKILL'))
  let printed = ''
  child.stdout?.on('data', (chunk) => {
    printed += chunk
  })
  const { url, token } = await eventually(() => JSON.parse(printed))
  const session = await fetch(`${url}/session`, { headers: bearer(token) })
  expect(await session.json()).toEqual({ right: 'admin' })
  await fetch(`${url}/events`, { method: 'POST', body: JSON.stringify(PLACED) })
  const stream = await fetch(`${url}/events`, { headers: FOLLOW })
  child.kill('SIGTERM')
  expect(await stream.text()).toContain('"fact":"placed"')
  expect(await ended).toMatchObject({ code: 0, stderr: '' })
  expect(await (await openStore(data)).head()).toBe(0)
})

test.each([
  [['--port', '0'], 1, '--create makes one'],
  [
    ['--create', '--host', '192.0.2.1'],
    2,
    'give --tls-cert, --tls-key and --tokens too, or --insecure',
  ],
  [['--create', '--port', '0', '--tls-cert', 'cert.pem'], 2, 'give both'],
  [['--create', '--port', '70000'], 2, '--port must be an integer from 0 to 65535'],
])('serve %j is refused, and makes no store', async (words, code, problem) => {
  const data = join(temporaryFolder(), 'data')
  const stderr = expect.stringContaining(problem)
  expect(await tetralog(['serve', data, ...words])).toMatchObject({ code, stderr })
  expect(existsSync(data)).toBe(false)
})
