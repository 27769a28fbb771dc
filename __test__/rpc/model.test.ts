// Nothing that was acknowledged is lost, nothing is stored twice, and each process keeps its order, whatever ends when.
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { TOKENS, tokensFile } from '../server/servers.js'
import { IS_FULL, Model, TIMEOUT_MS } from './model.js'
import { check } from './model-check.js'
import { finish, kill, server, writerOf } from './processes.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: TIMEOUT_MS })

const PROCESSES = 8
const FULL_MS = Number(process.env.TETRALOG_STRESS_SECONDS ?? 120) * 1000

/** Ends the writer in every other round, and else the process that consumes, or any. */
function endOne(model: Model, folder: string, round: number): Promise<void> {
  const pid = writerOf(folder)
  const writer = model.members.find((member) => member.pid === pid)
  const chosen = [writer, model.consuming(), writer, undefined][round % 4]
  return model.replace(chosen ?? model.any())
}

test('processes share a directory with one of an older version, which writes first and lacks a call', async () => {
  const folder = temporaryFolder()
  const model = new Model({ folder })
  const older = model.add()
  await vi.waitUntil(() => older.isReady, { timeout: TIMEOUT_MS })
  for (let n = 1; n < (IS_FULL ? PROCESSES : 3); n++) model.add()
  await model.run(3, IS_FULL ? FULL_MS : 2000, (round) => endOne(model, folder, round))
  await check(folder, await model.finish())
})

test('8 clients, one of an older version, lose connections within messages, and their server', async () => {
  const folder = temporaryFolder()
  const tokens = tokensFile()
  let isCutting = true
  const proxy = await relayTo(undefined, (passage) => {
    if (!isCutting) return
    const direction = model.random(2) === 0 ? 'up' : 'down'
    // Some do not get past the greeting. Most have room for the largest burst of appends.
    passage.left[direction] = model.random([600, 20_000, 200_000, 2_000_000][model.random(4)] ?? 0)
  })
  const model = new Model({ url: proxy.url, token: TOKENS.admin })
  const serve = async () => {
    const options = { shared: model.random(2) === 0, segmentMaxBytes: 1 << 20 }
    const started = await server({ folder, options }, tokens)
    proxy.target = started.port
    return started
  }
  let serving = await serve()
  const stop = async (isKilled: boolean): Promise<void> => {
    proxy.target = undefined
    if (isKilled) await kill(serving)
    else expect(await finish(serving)).toMatchObject({ code: 0 })
    expect((await serving.ended).stderr).toBe('')
  }
  model.add()
  for (let n = 1; n < PROCESSES; n++) model.add()
  await model.run(4, IS_FULL ? FULL_MS : 5000, async (round) => {
    for (const { left } of proxy.passages) {
      if (model.random(3) === 0) left[model.random(2) === 0 ? 'up' : 'down'] = model.random(2000)
    }
    for (const direction of round === 0 ? (['up', 'down'] as const) : []) {
      const cutSoon = (): number => {
        for (const { left } of proxy.passages.slice(-2)) left[direction] = model.random(100)
        return proxy.cuts[direction]
      }
      await vi.waitUntil(cutSoon, { timeout: TIMEOUT_MS, interval: 500 })
    }
    if (round % 4 === 1) await model.replace(model.consuming() ?? model.any())
    if (round % 4 === 2) await model.replace(model.any())
    if (round % 4 !== 3) return
    await stop(model.random(4) > 0)
    await sleep(model.random(100))
    serving = await serve()
  })
  isCutting = false
  for (const { left } of proxy.passages) Object.assign(left, { up: Infinity, down: Infinity })
  const journals = await model.finish()
  await stop(false)
  await check(folder, journals)
})
