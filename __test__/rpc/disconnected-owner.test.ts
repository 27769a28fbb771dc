// A compaction while the process that runs a consumer cannot be reached.
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../../index.js'
import { filesWith } from '../cluster/nodes.js'
import { Relay } from '../helpers/relay.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually, TOKENS, tokensFile } from '../server/servers.js'

async function serve(folder: string, relay: Relay): Promise<Store> {
  const store = await openStore(folder)
  const { url } = await store.serve({ host: '127.0.0.1', port: 0, tokens: tokensFile() })
  relay.target = Number(new URL(url).port)
  return store
}

test.each(['reconnects', 'finds a restarted server', 'was frozen', 'is closing'])(
  'a consumer that %s does not save a dead letter that was purged meanwhile',
  async (how) => {
    const [folder, relay] = [temporaryFolder(), await Relay.to(undefined)]
    onTestFinished(() => relay.close())
    let store = await serve(folder, relay)
    await using client = await Store.connect(relay.url, { token: TOKENS.admin })
    const welcome = ({ entity }: { entity: string }): void => {
      if (entity === 'user:ada') throw new Error(`cannot welcome ${entity}`)
    }
    const consumer = await client.consume('welcome', {}, welcome, { attempts: 1, onParked() {} })
    await store.append(['user:bob', 'user:ada'].map((entity) => ({ entity, fact: 'registered' })))
    await eventually(async () =>
      expect(await store.consumers.parked('welcome').toArray()).toHaveLength(1),
    )

    const { target } = relay
    if (how === 'was frozen') relay.partition()
    else {
      relay.target = undefined
      for (const passage of relay.passages) passage.cut()
      await eventually(async () =>
        expect((await store.consumers.get('welcome'))?.running).toBe(false),
      )
    }
    await store.delete('user:ada')
    await store.compact()
    // Its last save now waits for the connection.
    const closing = how === 'is closing' ? consumer.close() : undefined
    if (how === 'was frozen') relay.heal()
    else if (how !== 'finds a restarted server') relay.target = target
    else store = await store.close().then(() => serve(folder, relay))

    await store.append({ entity: 'user:eve', fact: 'registered' })
    const expectStatus = async (status: object) =>
      expect(await store.consumers.get('welcome')).toMatchObject(status)
    if (closing === undefined) await eventually(() => expectStatus({ running: true, lag: 0 }))
    await consumer.close()
    await expectStatus({ parked: 0 })
    expect(filesWith(folder, 'user:ada')).toEqual([])
  },
  60_000,
)
