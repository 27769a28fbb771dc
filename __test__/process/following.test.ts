// Subscriptions in several processes, and what they mean for the end of a process.
import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { run, start } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

test('a subscription that waits keeps its process alive', async () => {
  const { stdout, code } = await run(`
    const store = await Store.memory()
    setTimeout(() => store.append({ entity: 'a', fact: 'b' }), 100).unref()
    for await (const event of store.subscribe()) {
      console.log(event.fact)
      break
    }`)
  expect([stdout, code]).toEqual(['b\n', 0])
})

test('one that is unref()ed does not', async () => {
  const { stdout, code } = await run(`
    const store = await Store.memory()
    const subscription = store.subscribe().unref()
    const loop = async () => { for await (const _ of subscription); }
    void loop()
    await subscription.caughtUp
    console.log('waits')`)
  expect([stdout, code]).toEqual(['waits\n', 0])
})

/** Keeps one thing that waits for events of another process, and nothing else of its store. */
const keepers: Record<string, string> = {
  'a loop over events': 'for await (const { position } of store.subscribe()) tell(position)',
  'a loop over batches': `
    for await (const events of store.subscribe().batches()) for (const { position } of events) tell(position)`,
  'the upTo() of a read model': `
    const apply = (_, { position }) => tell(position)
    await store.project({ initial: () => 0, apply }).upTo(2)`,
}

test.each(Object.entries(keepers))(
  '%s goes on when nothing else of its store is kept',
  async (_, keep) => {
    const path = temporaryFolder()
    const store = await Store.open(path)
    await store.append({ entity: 'a', fact: 'f' })
    const source = `
    const tell = (position) => { console.log('got ' + position) }
    const follow = async () => {
      const store = await Store.open(process.env.STORE, { readOnly: true })
      ${keep}
    }
    void follow()
    const { setTimeout: wait } = await import('node:timers/promises')
    await wait(200)
    for (let nth = 0; nth < 5; nth++) { gc(); await wait(20) }
    console.log('collected')`
    const program = start(source, [], ['--expose-gc'], 20_000, { STORE: path })
    await program.printed('collected')
    await store.append({ entity: 'a', fact: 'f' })
    await program.printed('got 1')
    await store.append({ entity: 'a', fact: 'f' })
    await program.printed('got 2')
    program.process.kill()
    await store.close()
  },
)

/** Follows a store until an event says that it is the last one, and prints what it got. */
const reader = `
  import { createHash } from 'node:crypto'
  const store = await Store.open(process.env.STORE, { readOnly: true })
  const hash = createHash('sha256')
  const filter = process.env.FACT === '' ? {} : { fact: [process.env.FACT, 'last'] }
  let count = 0
  let broken = 0
  let isLast = false
  console.log('follows')
  for await (const events of store.subscribe(filter).batches()) {
    for (const event of events) {
      hash.update(event.id)
      count++
      isLast = event.fact === 'last'
    }
    const end = events.at(-1)
    if (process.env.FACT === '' && end && end.payload.nth !== end.payload.of) broken++
    if (isLast) break
  }
  console.log(JSON.stringify({ count, broken, hash: hash.digest('hex') }))
  await store.close()`

/** Appends until it is killed. */
const writer = `
  const store = await Store.open(process.env.STORE, { durability: 'none' })
  for (let round = 0; ; round++) {
    const of = 1 + (round * 7) % 40
    const events = Array.from({ length: of }, (_, nth) => ({
      entity: 'e' + (round % 50),
      fact: 'f' + (nth % 3),
      payload: { nth: nth + 1, of },
    }))
    await store.append(events)
    if (round === 200) console.log('has appended')
  }`

test('subscriptions in other processes get everything once, whatever is killed', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const path = temporaryFolder()
  await (await Store.open(path)).close()
  const follow = (fact: string) => start(reader, [], [], 60_000, { STORE: path, FACT: fact })
  const readers = ['', 'f1'].map((fact) => ({ fact, program: follow(fact) }))
  await Promise.all(readers.map(({ program }) => program.printed('follows')))
  for (let kill = 0; kill < 5; kill++) {
    const program = start(writer, [], [], 60_000, { STORE: path })
    await program.printed('has appended')
    program.process.kill('SIGKILL')
    await program.ended
  }
  const store = await Store.open(path)
  await store.append({ entity: 'e', fact: 'last', payload: { nth: 1, of: 1 } })
  for (const { fact, program } of readers) {
    const { stdout, stderr } = await program.ended
    const hash = createHash('sha256')
    let count = 0
    for await (const event of store.query(fact === '' ? {} : { fact: [fact, 'last'] })) {
      hash.update(event.id)
      count++
    }
    const expected = { count, broken: 0, hash: hash.digest('hex') }
    expect(stdout.split('\n')[1], stderr).toBe(JSON.stringify(expected))
  }
  await store.close()
})
