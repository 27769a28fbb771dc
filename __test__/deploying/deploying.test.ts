// Releases of one service replace each other under load, as the guide to deploying says, and are then rolled back.
// @module-tag slow
import { fork } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { generateKey } from '../../index.js'
import { hasPostgres, type Postgres, startPostgres } from '../helpers/journal-servers.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { served } from '../server/servers.js'
import { CHANGES, FIRST, type Release, WRITES_QUANTITY } from './releases.js'

const SEATS_PER_SHOW = 10

interface Event {
  readonly position: number
  readonly entity: string
  readonly fact: string
  readonly payload: Record<'seats' | 'quantity' | 'count' | 'hold' | 'firedAt' | 'email', number>
  readonly timeMs: number
}

let postgres: Postgres

/** Returns what the processes of one service need to find their store and their database. */
async function placeOf(way: string) {
  const name = `tickets_${randomUUID().slice(0, 8)}`
  await postgres.query(`CREATE DATABASE ${name}`)
  const folder = temporaryFolder()
  const path = join(folder, 'tickets')
  const server = way === 'connected' ? await served({ store: await openStore(path) }) : undefined
  return {
    way,
    path,
    url: server?.url,
    token: server?.token,
    vault: join(folder, 'vault'),
    key: generateKey(),
    database: postgres.connectionString.replace(/postgres$/, name),
  }
}

async function start(place: object, release: Release) {
  const setup = JSON.stringify({ place, release, seatsPerShow: SEATS_PER_SHOW })
  const child = fork(new URL('service.mjs', import.meta.url), [setup], {
    execArgv: [],
    stdio: ['ignore', 'inherit', 'pipe', 'ipc'],
  })
  let stderr = ''
  child.stderr?.on('data', (text) => {
    stderr += text
  })
  const ended = once(child, 'close')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await ended
  })
  const answer = async () => {
    const crash = ended.then(() => Promise.reject(new Error(`The service has ended: ${stderr}`)))
    const [message] = await Promise.race([once(child, 'message'), crash])
    return message
  }
  const ask = (request: 'status' | 'finish' | 'stop') => {
    child.send(request, () => {})
    return answer()
  }
  await answer()
  return { ask }
}

type Service = Awaited<ReturnType<typeof start>>

/** Waits until a service has counted some more requests with each of these outcomes. */
async function progressOf({ ask }: Service, outcomes = ['accepted', 'refused']) {
  const before = await ask('status')
  await vi.waitUntil(
    async () => {
      const now = await ask('status')
      return outcomes.every((outcome) => now[outcome] >= before[outcome] + 5)
    },
    { timeout: 60_000, interval: 30 },
  )
}

/** Checks the rules of the service, given the last release that ran. */
async function expectSound(service: Service, releases: Release[]) {
  const { log, rows }: { log: Event[]; rows: object[] } = await service.ask('finish')
  const withFact = (...facts: string[]) => log.filter(({ fact }) => facts.includes(fact))
  const seatsOf = ({ payload }: Event) => payload.seats ?? payload.quantity
  const holds = withFact('held', 'blocked')

  const taken: Record<string, number> = {}
  for (const event of withFact('held', 'blocked', 'released')) {
    const change = event.fact === 'released' ? -event.payload.count : seatsOf(event)
    taken[event.entity] = (taken[event.entity] ?? 0) + change
    expect(taken[event.entity]).toBeLessThanOrEqual(SEATS_PER_SHOW)
  }
  expect(taken).toEqual({ 'show:0': 0, 'show:1': 0 })

  const timers = withFact('released').sort((a, b) => a.payload.hold - b.payload.hold)
  expect(timers.map(({ payload }) => payload.hold)).toEqual(holds.map(({ position }) => position))
  const shortestWaitMs = Math.min(
    ...timers.map(({ payload }, n) => payload.firedAt - (holds[n] as Event).timeMs),
  )
  expect(shortestWaitMs).toBeGreaterThanOrEqual(FIRST.holdMs - 1)

  const mails = withFact('confirmed').map(({ entity }) => entity)
  const expectedMails = withFact('held').map(({ position }) => `mail:${position}`)
  expect(mails.sort()).toEqual(expectedMails.sort())

  expect(rows).toEqual(
    holds.map((hold) => ({ position: `${hold.position}`, seats: `${seatsOf(hold)}` })),
  )

  const emails = withFact('registered').map(({ payload }) => payload.email)
  expect(emails).toEqual([...new Set(emails)])
  expect(emails.length > 0).toBe(releases.some(({ personal }) => personal !== undefined))
  expect(new Set(holds.map(({ fact }) => fact))).toEqual(
    new Set(releases.flatMap(({ appendedFacts }) => appendedFacts)),
  )
}

describe.runIf(hasPostgres)('deploying', { timeout: 180_000 }, () => {
  beforeAll(async () => {
    postgres = await startPostgres({ settings: { fsync: 'off' } })
  })
  afterAll(() => postgres?.stop())

  describe.each(['shared', 'connected', 'nodes'])('%s', (way) => {
    test.each(Object.entries(CHANGES))('%s and its rollback break no rule', async (_, releases) => {
      const place = await placeOf(way)
      let running = await start(place, releases[0] as Release)
      await progressOf(running)
      for (const release of releases.slice(1)) {
        const next = await start(place, release)
        await Promise.all([progressOf(running), progressOf(next)])
        expect((await running.ask('stop')).errors).toEqual([])
        running = next
        await progressOf(running)
      }
      await expectSound(running, releases)
      expect((await running.ask('stop')).errors).toEqual([])
    })

    test('a field that is renamed in one release lets the old one go on selling, and breaks no rule', async () => {
      const place = await placeOf(way)
      const old = await start(place, FIRST)
      await progressOf(old)
      const next = await start(place, WRITES_QUANTITY)
      await progressOf(next)
      await progressOf(old)
      // It may meet the new name just before it learns of the rename.
      expect([[], ['ERR_MISSING_FIELD']]).toContainEqual((await old.ask('stop')).errors)
      await progressOf(next)
      await expectSound(next, [FIRST, WRITES_QUANTITY])
      expect((await next.ask('stop')).errors).toEqual([])
    })
  })
})
