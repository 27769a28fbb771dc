// @ts-check
// The program of the other processes: `roles.mjs role path`.
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { Store } from 'tetralog'
import { PADDING, say } from './tools.mjs'

const [role = '', path = ''] = process.argv.slice(2)

const told = () => once(process.stdin, 'data')

/** @type {Record<string, (store: Store) => Promise<void>>} */
const roles = {
  /** Appends until it is killed, and prints each position that is acknowledged. */
  async writer(store) {
    say(`pid ${process.pid}`)
    for (let n = 0; ; n++) {
      const { position } = await store.append({ entity: `e:${n % 7}`, fact: 'f', payload: PADDING })
      // A pipe that is full must not end it.
      await new Promise((resolve) => process.stdout.write(`stored ${position}\n`, resolve))
    }
  },

  async follower(store) {
    for await (const { position, fact } of store.subscribe()) {
      say(`saw ${position}`)
      if (fact === 'last') break
    }
  },

  /** Holds all events of a filled store, and looks at them and at the store when it is told to. */
  async eventReader(store) {
    const events = await store.all().toArray()
    say(`holds ${events.length}`)
    await told()
    const whole = events.filter(({ payload }, n) =>
      isDeepStrictEqual(payload, { n, padding: PADDING }),
    )
    say(`whole ${whole.length}`)
    say(`counts ${await store.query().count()}`)
  },

  /** Reads a key, and when it is told to, waits for its value to be "last". */
  async metaReader(store) {
    say(`read ${await store.meta.get('key')}`)
    await told()
    while ((await store.meta.get('key')) !== 'last') await sleep(20)
  },
}

const store = await Store.open(
  path,
  role === 'writer' ? { lockTimeoutMs: 20_000 } : { readOnly: true },
)
await roles[role]?.(store)
await store.close()
