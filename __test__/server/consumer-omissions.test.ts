// A pull consumer's start, filter and leases must be named through every kind of client.
import { describe, expect, test } from 'vitest'
import { type Consumers, Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { memoryStore } from '../helpers/stores.js'

const JOB = { fact: 'job' }

describe.each(['a connected store', 'the HTTP client'])('%s', (kind) => {
  async function open() {
    const store = await memoryStore()
    await store.append({ entity: 'a', ...JOB })
    const { url, token } = await store.serve({ port: 0 })
    const connected = await Store.connect(url, { token })
    const consumers: Pick<Consumers, 'create' | 'receive' | 'settle' | 'get'> = (
      kind === 'the HTTP client' ? connect(url, { token }) : connected
    ).consumers
    return { store, consumers, [Symbol.asyncDispose]: () => connected.close() }
  }

  test('needs a start for a new consumer, and a filter for one that has a filter', async () => {
    await using opened = await open()
    const { consumers } = opened
    const from = kind === 'the HTTP client' ? 'from' : 'options.from'
    await rejectedArgument(() => consumers.create('c', JOB), from)
    expect(await consumers.get('c')).toBeUndefined()
    await consumers.create('c', JOB, { from: 'now' })
    await consumers.create('c', JOB, { attempts: 2 })
    await rejectedArgument(() => consumers.create('c', undefined, { attempts: 3 }), 'filter')
    expect(await consumers.get('c')).toMatchObject({
      filters: [{ fact: ['job'] }],
      pull: { attempts: 2 },
    })
    expect(await consumers.receive('c')).toEqual([])
  })

  test("cannot end or renew another worker's lease", async () => {
    await using opened = await open()
    const { store, consumers } = opened
    await consumers.create('c', JOB, { from: 'start' })
    const late = (await consumers.receive('c')).map(({ lease }) => lease)
    await consumers.settle('c', { release: late })
    const renew = (await store.consumers.receive('c')).map(({ lease }) => lease)
    for (const list of ['retry', 'release', 'park', 'renew']) {
      await rejectedArgument(() => consumers.settle('c', { [list]: [0] }), `settlement.${list}[0]`)
      expect(await consumers.settle('c', { [list]: late })).toEqual({ ignored: late })
    }
    expect([renew.length, await store.consumers.settle('c', { renew })]).toEqual([
      1,
      { ignored: [] },
    ])
    expect(await consumers.settle('c', { done: [0] })).toEqual({ ignored: [] })
  })
})
