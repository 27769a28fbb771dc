// Kills processes whose consumer appends. Its handler decides otherwise each time, so a second effect of an event would
// show. `npm run stress consumers` is the long form.
// @module-tag slow
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { SEED } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const KILLS = process.env.TETRALOG_STRESS === 'full' ? 250 : 8
const JOBS = 20

/** Handles events until it is killed, at a random moment around an append. */
const PROGRAM = `
const [, folder, round] = process.argv
const store = await Store.open(folder)
const { randomOf } = await import('${new URL('../remote/random.mjs', import.meta.url)}')
const random = randomOf(${SEED} * 1000 + Number(round))
const kill = () => process.kill(process.pid, 'SIGKILL')
await store.append(Array.from({ length: ${JOBS} }, (_, n) => ({ entity: 'job:' + n % 7, fact: 'asked' })))
let left = random(${JOBS} * 2)
const consumer = await store.consume('work', { fact: 'asked' }, async (event, { append }) => {
  const isLast = left-- === 0
  const moment = random(4)
  if (isLast && moment === 0) kill()
  const count = 1 + random(3)
  const decision = round + '-' + Math.random()
  const effects = Array.from({ length: count }, () => ({
    entity: 'effect:' + random(50), fact: 'done', payload: { of: event.position, decision, count },
  }))
  const appending = append(effects)
  if (isLast && moment === 1) setImmediate(kill)
  if (isLast && moment === 2) for (const until = performance.now() + random(1000) / 1000; performance.now() < until;);
  if (isLast && moment === 2) kill()
  await appending
  if (isLast) kill()
  if (random(10) === 0) throw new Error('fails after its append')
}, { from: 'start', concurrency: 3, retryDelayMs: [1, 1], attempts: 1000, onRetry() {} })
await consumer.upTo()
// Between two saves of the place, or after one.
setTimeout(kill, random(150))
`

test(
  `an effect of a consumer is stored exactly once, whatever happens to its process (${KILLS} kills)`,
  async () => {
    const folder = temporaryFolder()
    for (let round = 0; round < KILLS; round++) {
      const { signal, stderr } = await run(PROGRAM, [folder, `${round}`], [], 60_000)
      expect([signal, stderr]).toEqual(['SIGKILL', ''])
    }
    const store = await openStore(folder)
    const consumer = await store.consume(
      'work',
      { fact: 'asked' },
      (event, { append }) =>
        append({ entity: 'effect', fact: 'done', payload: { of: event.position, count: 1 } }),
      { from: 'start' },
    )
    await consumer.upTo()
    const asked = await store.query({ fact: 'asked' }).toArray()
    expect(asked).toHaveLength(KILLS * JOBS)
    const effects = new Map<number, { decision: string; count: number }[]>()
    for await (const { payload } of store.query({ fact: 'done' })) {
      const effect = payload as { of: number; decision: string; count: number }
      effects.set(effect.of, [...(effects.get(effect.of) ?? []), effect])
    }
    expect(effects.size).toBe(asked.length)
    for (const [of, all] of effects) {
      const decisions = new Set(all.map(({ decision }) => decision))
      expect([of, decisions.size, all.length]).toEqual([of, 1, all[0]?.count])
    }
  },
  KILLS * 60_000,
)
