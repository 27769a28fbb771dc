import { Store } from 'tetralog'

const store = await Store.open('./shop')
await store.append([
  { entity: 'order:1', fact: 'placed', scope: 'org:acme/team:eng', payload: { total: 3 } },
  { entity: 'order:1', fact: 'paid', scope: 'org:acme/team:eng', payload: { by: 'card' } },
])
for await (const event of store.stream('order:1')) {
  console.log(event.version, event.fact, event.payload)
}
console.log(await store.query({ scope: 'org:acme/*', fact: 'placed' }).count(), 'placed at acme')
await store.close()
