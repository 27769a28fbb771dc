// A program that appends without pause, and prints the ids of events that `upload()` has confirmed.
import { randomUUID } from 'node:crypto'
import { Store } from 'tetralog'

const [directory, url] = process.argv.slice(2)
process.removeAllListeners('warning')

async function open() {
  for (;;) {
    try {
      return await Store.open(directory, {
        segmentMaxBytes: 1 << 20,
        bucket: { url, intervalMs: 50 },
      })
    } catch (error) {
      if (error.reason !== 'unreachable') throw error
    }
  }
}

const store = await open()
const facts = await store.query({ fact: 'confirmed' }).toArray()
console.log(
  JSON.stringify({ found: facts.map(({ id }) => id), value: await store.meta.get('last') }),
)

async function load() {
  for (;;) await store.append({ entity: 'load', fact: 'filled', payload: randomUUID().repeat(20) })
}
void load()

for (let count = facts.length; ;) {
  const id = randomUUID()
  await store.append({ entity: 'marks', fact: 'confirmed', id })
  await store.meta.set('last', ++count)
  await store.upload().then(
    () => console.log(JSON.stringify({ id, value: count })),
    (error) => error.reason === 'unreachable' || Promise.reject(error),
  )
}
