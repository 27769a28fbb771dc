import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type DueEntry, DueQueue } from '../../../src/consumers/state/due-queue.js'
import { cases } from '../../helpers/seeded.js'
import { randomOf } from '../../remote/random.mjs'

/** A queue with the state log that it is saved to. */
function savedQueue() {
  const pages = new Map<string, Uint8Array>()
  const reads: string[] = []
  const read = async (name: string) => (reads.push(name) && pages.get(name)) as Uint8Array
  let snapshot = '{"runs":[],"entries":[]}'
  const open = () => new DueQueue('q/', read, JSON.parse(snapshot))
  async function save(queue: DueQueue): Promise<void> {
    await queue.flush()
    const changes = [...queue.unsavedPages]
    for (const [name, page] of changes) page ? pages.set(name, page) : pages.delete(name)
    snapshot = JSON.stringify(queue.snapshot())
    queue.saved(changes)
  }
  return { pages, reads, open, save }
}

const sorted = (entries: DueEntry[]) => entries.sort((a, b) => a[0] - b[0] || a[1] - b[1])

test('a queue returns its entries by due time, through saves and crashes, and leaves no page behind', async () => {
  const property = fc.property(fc.nat(), async (seed) => {
    const [random, { pages, open, save }] = [randomOf(seed), savedQueue()]
    let [queue, model, saved, position] = [open(), [] as DueEntry[], [] as DueEntry[], 0]
    for (let step = 0; step < 30; step++) {
      const [what, now] = [random(7), random(1000)]
      if (what < 3) {
        for (let left = random(random(3) === 0 ? 5000 : 100); left > 0; left--) {
          model.push([random(1000), position++])
          queue.push(model.at(-1) as DueEntry)
        }
        sorted(model)
      } else if (what < 4) {
        const [taken, limit] = [[] as DueEntry[], random(4000)]
        const due = model.filter(([dueAt]) => dueAt <= now).length
        expect(await queue.countDue(now)).toBe(due)
        await queue.takeDue(now, taken, limit)
        expect(taken.join()).toBe(model.splice(0, Math.min(due, limit)).join())
      } else if (what < 6) {
        await save(queue)
        saved = [...model]
      } else [queue, model] = [open(), [...saved]]
      const minPosition = model.reduce((min, [, one]) => Math.min(min, one), Infinity)
      const expected = [model.length, model[0]?.[0] ?? Infinity, minPosition]
      expect([queue.size, queue.nextDueAt, queue.minPosition]).toEqual(expected)
    }
    await queue.takeDue(Infinity, [], Infinity)
    await save(queue)
    expect(pages.size).toBe(0)
  })
  await fc.assert(property, cases(25))
})

test('many saves make few runs, and the first entry is found without reading the rest', async () => {
  const [random, { reads, open, save }] = [randomOf(1), savedQueue()]
  const queue = open()
  for (let position = 0; position < 100_000; position++) {
    queue.push([random(1e6), position])
    if (position % 500 === 499) await save(queue)
  }
  expect(queue.snapshot().runs.length).toBeLessThan(8)
  reads.length = 0
  await open().takeDue(Infinity, [], 1)
  expect(reads.length).toBeLessThan(8)
})
