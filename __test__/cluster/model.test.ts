// All nodes have the same store, with everything that was acknowledged and nothing that was refused, whatever the journal
// answers and whichever node ends when. TETRALOG_PROOF=full runs longer; TETRALOG_SEED repeats the choices of a run.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { stop } from '../rpc/processes.js'
import { randomOf } from '../rpc/random.mjs'
import { TOKENS, tokensFile } from '../server/servers.js'
import { Child, clockAhead, IS_LINUX, OPEN } from './children.js'
import { faultyWay, type Random } from './faulty-way.js'
import { MemoryJournal, type Way } from './memory-journal.js'
import { checkEqual, checkNotes, type Note } from './model-check.js'
import { copyOf, EVENT, logOf, nodeOf, problemOf } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const IS_FULL = process.env.TETRALOG_PROOF === 'full'
const RUN_MS = IS_FULL ? Number(process.env.TETRALOG_PROOF_SECONDS ?? 120) * 1000 : 12_000 * SCALE
const WORK = new URL('./model-work.mjs', import.meta.url).href
const TIMEOUT_MS = 1500

vi.setConfig({ testTimeout: 3 * RUN_MS + 180_000 })

interface Member {
  readonly child: Child
  readonly way: Way
  readonly folder: string
  readonly ready: Promise<unknown>
  isEnded?: true
}

class Model {
  readonly journal = new MemoryJournal()
  readonly counts: Record<string, number> = {}
  readonly members: Member[] = []
  readonly failures: string[] = []
  hasFaults = true
  readonly #random: Random
  readonly #notes = temporaryFolder()
  readonly #tokens = tokensFile()
  readonly #clocks = [0, 0, 0, 3, -4, 3600, -86_400].map(clockAhead)
  readonly #copies: string[] = []
  #started = 0
  #lastKind = 'nothing'

  constructor(random: Random) {
    this.#random = random
  }

  #pick<T>(all: readonly T[]): T {
    return all[this.#random(all.length)] as T
  }

  async start(folder: string): Promise<void> {
    const [random, by] = [this.#random, this.#started++]
    const proxy = random(4) > 0 ? await relayTo(undefined) : undefined
    const options = {
      durability: this.#pick(['sync', 'interval', 'none']),
      segmentMaxBytes: this.#pick([1 << 20, 3 << 20, 64 << 20]),
      maxPayloadBytes: this.#pick([100_000, 400_000, 800_000]),
      shared: random(3) === 0,
      journalTimeoutMs: TIMEOUT_MS,
      link: proxy && { url: proxy.url, token: TOKENS.admin },
    }
    const way = faultyWay(this.journal, randomOf(random(2 ** 31)), this.counts, {
      isWatched: random(3) > 0,
      isOn: () => this.hasFaults,
    })
    const [seed, notes] = [random(2 ** 31), join(this.#notes, String(by))]
    const given = { folder, options, by, seed, notes, tokens: this.#tokens }
    const child = new Child(way, given, this.#pick(this.#clocks))
    const begin = async (): Promise<void> => {
      await child.run(`for (;;) try { ${OPEN}; break } catch (error) {
        if (error.reason !== 'away') throw error
      }`)
      const damage = await child.run<unknown[]>('return store.damage')
      if (damage.length > 0) throw new Error(JSON.stringify(damage))
      const serve = `return (await store.serve({ host: '127.0.0.1', port: 0, tokens: given.tokens })).url`
      if (proxy) proxy.target = Number(new URL(await child.run<string>(serve)).port)
      await child.run(`scope.work = await (await import('${WORK}')).work(store, given)`)
    }
    const fail = (text: unknown): void =>
      void (
        member.isEnded ||
        this.failures.push(
          `${by} in ${folder} after ${this.#lastKind} ${JSON.stringify(options)}: ${text}`,
        )
      )
    const member: Member = { child, way, folder, ready: begin().catch(({ stack }) => fail(stack)) }
    void child.ended.then(({ stderr }) => fail(stderr))
    this.members.push(member)
  }

  async end(member: Member, isKilled: boolean): Promise<void> {
    if (!isKilled) {
      await member.ready
      await member.child.run('await work.end(); await store.close()')
    }
    member.isEnded = true
    await member.child.kill()
    this.members.splice(this.members.indexOf(member), 1)
  }

  /** Does the next of all that can happen to a node. */
  async disturb(round: number): Promise<void> {
    const member = this.#pick(this.members)
    const kinds = [
      'kill',
      'freeze',
      'cut',
      'close',
      'older copy',
      'backup',
      'older copy',
      'empty directory',
    ]
    const kind = kinds[round % kinds.length] as string
    this.#lastKind = kind
    this.counts[kind] = (this.counts[kind] ?? 0) + 1
    if (kind === 'cut') {
      member.way.isCut = true
      await sleep(TIMEOUT_MS / 2 + this.#random(TIMEOUT_MS))
      member.way.isCut = false
    } else if (kind === 'backup') {
      const folder = temporaryFolder()
      await member.ready
      await member.child.run(`await store.backup(${JSON.stringify(folder)})`)
      this.#copies.push(folder)
    } else if (kind === 'freeze') {
      await member.ready
      await stop(member.child)
      // The files as a crash at this moment would leave them.
      this.#copies.push(copyOf(member.folder))
      await sleep(this.#random(3000))
      member.child.process.kill('SIGCONT')
    } else {
      await this.end(member, kind !== 'close')
      const other = kind === 'empty directory' ? temporaryFolder() : undefined
      await this.start((kind === 'older copy' ? this.#copies.pop() : other) ?? member.folder)
    }
  }

  /** Runs something on all nodes. */
  everywhere<T>(source: string): Promise<T[]> {
    return Promise.all(this.members.map((one) => one.ready.then(() => one.child.run<T>(source))))
  }

  notes(): Note[] {
    const lines = readdirSync(this.#notes).flatMap((name) =>
      readFileSync(join(this.#notes, name), 'utf8').split('\n').slice(0, -1),
    )
    return lines.map((line) => JSON.parse(line))
  }
}

test.runIf(IS_LINUX)(
  'nodes that differ do everything at once, and end with the same store',
  async () => {
    const random = randomOf(SEED)
    const model = new Model(random)
    for (let n = IS_FULL ? 3 + random(3) : 3; n > 0; n--) await model.start(temporaryFolder())
    await model.everywhere('')
    for (
      let [round, until] = [0, performance.now() + RUN_MS];
      round < 8 || performance.now() < until;
      round++
    ) {
      await sleep(300 + random(1200))
      expect(model.failures).toEqual([])
      await model.disturb(round)
    }
    await model.everywhere('await work.end()')
    model.hasFaults = false
    await vi.waitFor(() => model.everywhere('await store.sync()'), 30_000)
    const samples = await model.everywhere<number>('return work.settle()')
    const warnings = await model.everywhere<{ code: string }[]>('return warnings')
    expect(model.failures).toEqual([])
    const folders = model.members.map(({ folder }) => folder)
    for (const member of [...model.members]) await model.end(member, false)
    // One that has only the journal is the measure. Rules may hide more while the nodes catch up.
    folders.unshift(temporaryFolder())
    const { journal } = model
    const nodes = []
    for (const folder of folders) nodes.push(await nodeOf(journal, { folder }))
    const stores = nodes.map(({ store }) => store)
    const [first, ...others] = stores as [Store, ...Store[]]
    await vi.waitFor(async () => {
      for (const store of stores) await store.sync()
      await checkEqual(first, others)
    }, 60_000)
    const notes = model.notes()
    await checkNotes(first, notes)
    const sampled = (await first.version('sensor:0')) + (await first.version('sensor:1')) + 2
    expect(samples).toEqual(samples.map(() => sampled))
    expect(notes.filter(({ is }) => is === 'stored').length).toBeGreaterThan(20)
    if (!IS_FULL) return
    for (const { is } of notes) model.counts[is] = (model.counts[is] ?? 0) + 1
    const codes = new Set(warnings.flat().map(({ code }) => code))
    console.log({ events: (await first.head()) + 1, items: journal.last, ...model.counts, codes })
  },
)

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
