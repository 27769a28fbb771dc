// Uses every part of the client once. runtimes.test.ts runs this in each runtime.
import { connect, TetralogError } from 'tetralog/client'

const sum = { initial: () => 0, apply: (total, { payload }) => total + payload }

/** Makes the client at once, as a serverless function does outside its handler. */
export function programOf(url, token) {
  const client = connect(url, { token: async () => token, timeoutMs: 20_000 })
  return async (entity) => {
    const followed = client.subscribe({ entity }, { from: 'now' })
    await client.append({ entity, fact: 'added', payload: 1, metadata: Uint8Array.of(255) })
    const add = () => client.execute(sum, entity, (total) => ({ fact: 'added', payload: total }))
    await Promise.all([add(), add()])
    const payloads = []
    for await (const { payload } of followed) if (payloads.push(payload) === 3) break
    const conflict = await client
      .append({ entity, fact: 'added' }, { expect: 'none' })
      .catch((error) => error)
    await client.consumers.create(entity, { entity }, { from: 'start' })
    const [{ event, lease }] = await client.consumers.receive(entity, { waitMs: 10_000 })
    return JSON.stringify({
      payloads,
      metadata: [...event.metadata],
      ...(await client.consumers.settle(entity, { done: [lease] })),
      state: (await client.load(sum, [{ entity }])).state,
      count: await client.stream(entity).count(),
      version: (await client.latest(entity)).version,
      conflict: conflict instanceof TetralogError && conflict.code,
    })
  }
}
