// Concurrent requests share reads and submissions, and each caller still gets only its own.
import { expect, test, vi } from 'vitest'
import { gathered } from '../../src/server/http/gathering.js'
import { contextOf } from '../../src/store.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'
import { bearer, collected, eventually, FOLLOW, served } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

const entitiesIn = (text: string): string[] =>
  [...text.matchAll(/^data: (.*)\n\n/gm)].map(([, line]) => JSON.parse(line as string).entity)

test('streams with the same filter share a read only if their tokens have the same limits', async () => {
  const { store, open, token } = await served({ jwt: { secret: fileWith(SECRET) } })
  const waits = vi.spyOn(contextOf(store, 'test').session.wakeUps, 'wait')
  const limited = (entity: string) => signed({ tetralog: { right: 'read', entity } })
  const tokens = [token, limited('a/*'), limited('b/*')].flatMap((one) => [one, one])
  const texts: (() => string)[] = []
  for (const one of tokens) {
    const { body } = await open('/events?fact=f', { headers: { ...bearer(one), ...FOLLOW } })
    texts.push(collected(body))
  }
  await eventually(() => expect(texts.every((text) => text().includes('id: -1'))).toBe(true))
  expect(waits).toHaveBeenCalledTimes(3)
  const all = ['a/1', 'b/1', 'c/1', 'b/2', 'a/2']
  await store.append(all.slice(0, 3).map((entity) => ({ entity, fact: 'f' })))
  for (const entity of all.slice(3)) await store.append({ entity, fact: 'f' })
  const expected = [all, ['a/1', 'a/2'], ['b/1', 'b/2']].flatMap((own) => [own, own])
  await eventually(() => expect(texts.map((text) => entitiesIn(text()))).toEqual(expected))
})

test('an append waits for the end of the turn only behind another, and keeps its place', async () => {
  const store = await memoryStore()
  const { queue } = contextOf(store, 'test')
  const idle = contextOf(await memoryStore(), 'test').queue
  expect(gathered(queue)).toBeUndefined()
  const first = store.append(eventsOf('a', 1))
  const end = gathered(queue)
  expect(end).toBeInstanceOf(Promise)
  expect(gathered(idle)).toBe(end)
  await Promise.all([first, end])
  expect(gathered(queue)).toBeUndefined()
})

test('concurrent appends each get their own receipt or error', async () => {
  const { call } = await served()
  const answers = await Promise.all(
    Array.from({ length: 32 }, (_, nth) =>
      call(`/events?expect=${nth % 2 === 0 ? 'none' : 'exists'}`, {
        body: { entity: `e${nth}`, fact: 'f' },
      }),
    ),
  )
  for (const [nth, { status, json }] of answers.entries())
    expect([status, json.versions]).toEqual(
      nth % 2 === 0 ? [201, { [`e${nth}`]: 0 }] : [409, undefined],
    )
})

test('a short append returns its lines on request', async () => {
  const { call } = await served()
  const append = async (body: object, headers = { prefer: 'wait=1, Lines' }) =>
    (await call('/events', { body, headers })).json.lines
  const lines = await append(eventsOf('a', 2))
  expect(`${lines.join('\n')}\n`).toBe((await call('/events')).text)
  expect(await append(eventsOf('a', 2), { prefer: 'wait=1' })).toBeUndefined()
  expect(await append(eventsOf('a', 65))).toBeUndefined()
  expect(await append({ entity: 'a', fact: 'f', payload: 'x'.repeat(70_000) })).toBeUndefined()
})
