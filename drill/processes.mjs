// @ts-check
// Checks of the lock, of kills, and of following from another process.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { Child } from './children.mjs'
import { newPath, open } from './tools.mjs'

/** @type {import('./tools.mjs').Checks} */
export const processes = {
  async 'a second writer in this process is refused, with the pid'() {
    const path = newPath()
    await open(path)
    await assert.rejects(open(path), { code: 'ERR_LOCKED', pid: process.pid })
  },

  async 'the lock of another process refuses a writer, with the pid, and ends with a kill'() {
    const path = newPath()
    const writer = new Child('writer', path)
    const pid = Number(await writer.said('pid'))
    await assert.rejects(open(path), { code: 'ERR_LOCKED', pid })
    await Promise.all([open(path, { lockTimeoutMs: 20_000 }), writer.kill()])
  },

  async 'every acknowledged event is there after each of five kills'() {
    const path = newPath()
    let head = -1
    for (let round = 0; round < 5; round++) {
      const writer = new Child('writer', path)
      await writer.said(`stored ${head + 10}`)
      await sleep(round * 13)
      await writer.kill()
      const acknowledged = Number(writer.lines('stored').at(-1))
      const store = await open(path, { lockTimeoutMs: 20_000 })
      head = await store.head()
      assert.ok(head >= acknowledged, `The head is ${head}, and ${acknowledged} was acknowledged.`)
      assert.ok((await store.verify()).ok)
      assert.deepEqual(store.damage, [])
      await store.close()
    }
  },

  async 'another process follows the writer'() {
    const path = newPath()
    const store = await open(path)
    await store.append({ entity: 'a', fact: 'first' })
    const follower = new Child('follower', path)
    for (let position = 1; position <= 20; position++) {
      await follower.said(`saw ${position - 1}`)
      await store.append({ entity: 'a', fact: position === 20 ? 'last' : 'next' })
    }
    assert.equal(await follower.ended, 0, follower.output)
    assert.deepEqual(follower.lines('saw').map(Number), [...Array(21).keys()])
  },
}
