// A caller who waits for each append must neither hold up the event loop nor change the order of later calls.
import { expect, test } from 'vitest'
import { facts } from '../helpers/stores.js'
import { MODES } from './modes.js'

/** If the event loop got no turn, the time limit of the test would not work. */
const MAX_APPENDS = 200_000

test.each(Object.entries(MODES))(
  'after many appends in a row, timers have fired and later calls keep their order: %s',
  async (_, create) => {
    const store = await (await create())()
    const append = (fact: string, options = {}) => store.append({ entity: 'a', fact }, options)
    for (let round = 0; round < 3; round++) {
      let hasFired = false
      setTimeout(() => {
        hasFired = true
      }, 1)
      for (let nth = 0; nth < 40 || (!hasFired && nth < MAX_APPENDS); nth++) await append('early')
      expect(hasFired).toBe(true)

      const settled: string[] = []
      const first = append('first').then(() => settled.push('first'))
      await new Promise(process.nextTick)
      await Promise.all([
        first,
        append('refused', { expect: 'none' }).catch(() => settled.push('refused')),
        store.delete('a').then(() => settled.push('deletion')),
        append('last').then(() => settled.push('last')),
      ])
      expect(settled).toEqual(['first', 'refused', 'deletion', 'last'])
      expect(facts(await store.stream('a').toArray())).toEqual(['last'])
    }
  },
)
