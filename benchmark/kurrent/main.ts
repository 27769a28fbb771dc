// KurrentDB's protocol: the processor time of the server beside that of the official client, in the same rounds.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import {
  jsonEvent,
  KurrentDBClient,
  persistentSubscriptionToStreamSettingsFromDefaults,
} from '@kurrent/kurrentdb-client'
import type { Settings } from '../measurement.js'
import { type Measure, runProgram } from '../program.js'

const CALLERS = 64
const PAGE = 100
/** 200 bytes as JSON. */
const data = { text: 'x'.repeat(189) }

const eventsOf = (length: number) =>
  Array.from({ length }, () => jsonEvent({ type: 'happened', data }))

interface Workload {
  readonly name: string
  /** The most that the server may take, as a multiple of the client's time. */
  readonly target: number
  readonly calls: number
  run(calls: number): Promise<unknown>
}

/** Spreads the calls of a round over callers that each make one at a time. */
const spread = (callers: number, call: (caller: number) => Promise<unknown>) => (calls: number) => {
  let left = calls
  return Promise.all(
    Array.from({ length: callers }, async (_, caller) => {
      while (left-- > 0) await call(caller)
    }),
  )
}

async function workloadsOf(client: KurrentDBClient, events: number): Promise<Workload[]> {
  const pages = Math.ceil(events / PAGE)
  for (let page = 0; page < pages; page++) await client.appendToStream('filled', eventsOf(PAGE))
  for (let caller = 0; caller < CALLERS; caller++)
    await client.setStreamMetadata(`capped-${caller}`, { maxCount: 10 })
  const append = (category: string, count: number) => (caller: number) =>
    client.appendToStream(`${category}-${caller}`, eventsOf(count))
  const read = async (): Promise<void> => {
    let count = 0
    for await (const _ of client.readStream('filled', { maxCount: PAGE })) count++
    if (count !== PAGE) throw new Error(`A read has ${count} events.`)
  }
  const consume = async (count: number): Promise<void> => {
    const settings = persistentSubscriptionToStreamSettingsFromDefaults({ startFrom: 'start' })
    await client.createPersistentSubscriptionToStream('filled', 'group', settings)
    const subscription = client.subscribeToPersistentSubscriptionToStream('filled', 'group', {
      bufferSize: PAGE,
    })
    let left = count
    for await (const event of subscription) {
      await subscription.ack(event)
      if (--left === 0) await subscription.unsubscribe()
    }
    await client.deletePersistentSubscriptionToStream('filled', 'group')
  }
  return [
    {
      name: `append of 1 event, ${CALLERS} callers`,
      target: 1.2,
      calls: events,
      run: spread(CALLERS, append('plain', 1)),
    },
    {
      name: 'the same to streams with metadata',
      target: 3,
      calls: events,
      run: spread(CALLERS, append('capped', 1)),
    },
    {
      name: 'append of 1 event, 1 caller',
      target: 1.7,
      calls: pages * 20,
      run: spread(1, append('alone', 1)),
    },
    {
      name: `append of ${PAGE}`,
      target: 0.5,
      calls: pages * 2,
      run: spread(1, append('large', PAGE)),
    },
    // With fewer calls a fifth of the server's time would be V8's compiler. The client reads in native code.
    { name: `read of ${PAGE}`, target: 0.7, calls: pages * 20, run: spread(1, read) },
    { name: 'an event of a group, with its ack', target: 1.1, calls: pages * PAGE, run: consume },
  ]
}

async function work({ events, folder }: Settings, measure: Measure): Promise<void> {
  const server = fork(new URL('server.js', import.meta.url), [join(folder, 'store')])
  const exited = once(server, 'exit')
  const [url] = await once(server, 'message')
  const client = KurrentDBClient.connectionString(`kurrentdb://${new URL(url).host}?tls=false`)
  const sum = ({ user, system }: NodeJS.CpuUsage): number => user + system
  const times = async (): Promise<{ server: number; client: number }> => {
    server.send('time')
    const [usage] = await once(server, 'message')
    return { server: sum(usage), client: sum(process.cpuUsage()) }
  }
  try {
    for (const { name, target, calls, run } of await workloadsOf(client, events)) {
      let ofClient = 0
      const round = async (): Promise<number> => {
        const before = await times()
        await run(calls)
        const after = await times()
        ofClient = (after.client - before.client) / calls
        return (after.server - before.server) / calls
      }
      await measure({
        ...{ name, unit: 'µs', isWarmedUp: true, keepsGarbage: true },
        size: `${calls} times; the target is ${target} × the client`,
        contenders: [
          { name: 'server', kind: 'tetralog', round },
          { name: 'official client', kind: 'peer', round: () => ofClient },
        ],
      })
    }
  } finally {
    await client.dispose()
    server.disconnect()
    await exited
  }
}

await runProgram({
  name: 'kurrent',
  events: 'events of a round',
  usual: { events: 10_000, rounds: 5, smoke: 100 },
  work,
})
