// Nodes whose journal loses its newest entries while they write. TETRALOG_STRESS=full runs longer; TETRALOG_SEED repeats the choices of a run.

import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { SCALE, SEED } from '../helpers/seeded.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { randomOf } from '../remote/random.mjs'
import { faultyWay } from './faulty-way.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, logOf, nodeOf, problemOf } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const IS_FULL = process.env.TETRALOG_STRESS === 'full'
const TIMEOUT_MS = 1500

vi.setConfig({ testTimeout: IS_FULL ? 540_000 : 216_000 * SCALE })

test.each(['shortened', 'replaced'])(
  'when the end of the journal is %s, a node has the store that the journal has, or says that it has not',
  async (how) => {
    const random = randomOf(SEED)
    for (let round = 0; round < (IS_FULL ? 15 : 2 * SCALE); round++) {
      const journal = new MemoryJournal()
      let [hasFaults, isDamaged, isEnding] = [false, false, false]
      const nodes = []
      for (const isWatched of [true, true, false]) {
        const way = faultyWay(journal, random, {}, { isWatched, isOn: () => hasFaults })
        nodes.push(await nodeOf(journal, { way, journalTimeoutMs: TIMEOUT_MS }))
      }
      hasFaults = true
      const acknowledged = new Map<number, string>()
      const working = nodes.map(async ({ store }) => {
        while (!isEnding) {
          const [id, counts] = [crypto.randomUUID(), isDamaged]
          await store.append({ ...EVENT, id }).then(
            ({ position }) => counts && acknowledged.set(position, id),
            (error) => expect(error).toMatchObject({ code: 'ERR_JOURNAL' }),
          )
          await sleep(random(20))
        }
      })
      await vi.waitUntil(() => journal.last > 30, 60_000)
      const lost = journal.items.splice(-1 - random(4))
      if (how === 'replaced') for (const _ of lost) journal.stray()
      isDamaged = true
      await sleep(400)
      isEnding = true
      await Promise.all(working)
      hasFaults = false
      const { store: measure } = await nodeOf(journal)
      await measure.append(EVENT)
      for (const [position, id] of acknowledged)
        expect((await measure.event(position))?.id).toBe(id)
      for (const { store } of nodes) {
        await vi.waitFor(async () => {
          const { reason = '' } = (await problemOf(store)) ?? {}
          if (reason === 'shortened' || reason === 'changed') return
          await Promise.all([store.sync(), measure.sync()])
          expect(await logOf(store)).toEqual(await logOf(measure))
        }, 20_000)
        expect((await store.verify()).ok).toBe(true)
        await store.close()
      }
      await measure.close()
    }
  },
)
