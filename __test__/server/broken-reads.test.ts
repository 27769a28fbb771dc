// Responses that meet damage after they have begun.
import { expect, test } from 'vitest'
import { damagedStore } from './damaged-store.js'
import { served } from './servers.js'

test('a read that fails part of the way through is aborted, or ends with its error on request', async () => {
  const { port } = await served({ store: await damagedStore() })
  const read = async (headers: Record<string, string>) =>
    (await fetch(`http://127.0.0.1:${port}/events?backwards=true`, { headers })).text()
  await expect(read({})).rejects.toThrow()
  const lines = (await read({ prefer: 'problem-line' })).trimEnd().split('\n')
  expect(JSON.parse(lines.at(-1) ?? '')).toMatchObject({
    problem: { status: 500, code: 'ERR_CORRUPT' },
  })
})
