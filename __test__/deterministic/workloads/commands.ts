// Commands, snapshots, projections and subscriptions, beside deletions, retention and compactions.
import {
  type Fold,
  type Projection,
  type RecordedEvent,
  type Store,
  uuidFrom,
} from '../../../index.js'
import { contextOf } from '../../../src/store.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick, spread } from '../random.js'
import { fail, note, remark, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'
import { listOf } from './lists.js'
import { Purging } from './purging.js'

const ACCOUNTS = { entity: { prefix: 'account:' } }
const NOTES = { fact: 'noted' }
const RULE = { name: 'accounts', match: ACCOUNTS, behindSnapshot: 'history' }

const markOf = ({ payload }: RecordedEvent): string =>
  (payload as { mark?: string } | undefined)?.mark ?? 'redacted'

/** A state is the list of its events' marks, so it shows any event that is missing or applied twice. */
const foldOf = (name: string): Fold<string[]> => ({
  name,
  revision: 1,
  snapshotEvery: pick([1, 3]),
  initial: () => listOf(),
  apply: (marks, event) => listOf(...marks, markOf(event)),
})

/** The same fold with another source text, as a second compiler would make it. */
const rebuilt = (fold: Fold<string[]>): Fold<string[]> => ({
  ...fold,
  apply: (all, one) => listOf(...all.concat(markOf(one))),
})

/** A release with a mistake, whose states must never reach the corrected one. */
const faulty = (fold: Fold<string[]>): Fold<string[]> => ({
  ...fold,
  revision: pick([undefined, 1]),
  apply: (marks) => listOf(...marks, 'faulty'),
})

const isConflict = ({ code }: Failure): boolean =>
  code === 'ERR_WRONG_EXPECTED_VERSION' || code === 'ERR_CONDITION_FAILED'
const namesOf = (kind: string): string[] =>
  Array.from({ length: pick([1, 2, 4]) }, (_, n) => `${kind}:${n}`)

class CommandRun {
  readonly world: World
  readonly #mix = {
    ...{ callMs: pick([100, 300]), operateMs: pick([200, 600]), decideMs: pick([0, 5, 300]) },
    ...{ accounts: namesOf('account'), notes: namesOf('note') },
    ...{ deposits: chance(0.6), claims: chance(0.6), writes: chance(0.6), projects: chance(0.6) },
    ...{ expires: chance(0.6), compacts: chance(0.6), undeletes: chance(0.6) },
    ...{ subscribes: chance(0.6), projectsOnFullDisk: chance(0.5), threatens: chance(0.5) },
    ...{ hasRevision: chance(0.8), hasTwoBuilds: chance(0.5), hasFaulty: chance(0.5) },
    renames: chance(0.4),
  }
  readonly #firstBuild = { ...foldOf('history'), revision: this.#mix.hasRevision ? 1 : undefined }
  /** The build that each process runs. */
  readonly #builds = new Map<object, Fold<string[]>>()
  readonly #listing = foldOf('listing')
  readonly #totals = foldOf('totals')
  readonly #purging: Purging
  /** The position of each acknowledged command, by its mark. */
  readonly #acknowledged = new Map<string, number | undefined>()
  readonly #notes: { entity: string; payload: { mark: string } }[] = []
  /** The positions that each subscription has received. */
  readonly #received: number[][] = []
  /** A fact that never expires. */
  readonly #followed = { fact: this.#mix.expires ? 'claimed' : 'deposited' }
  /** A projection for each store, which keeps running while its events are deleted. */
  readonly #standing = new Map<Store, Projection<string[]>>()
  #marks = 0
  /** `count` grows when a deletion or undeletion begins or ends, and `open` counts those without a result. */
  readonly #changes = { count: 0, open: 0 }
  /** A rule waits for a projection only once that has run. */
  #hasProjected = false

  constructor(mode: Mode) {
    this.world = new World(mode)
    // Some claims are stored under the former name, which filters and conditions must find too.
    if (this.#mix.renames)
      this.world.deployment.deploy = (_, open) => open({ formerly: { claimed: { mark: 'label' } } })
    this.#purging = new Purging(this.world)
    remark(JSON.stringify(this.#mix))
  }

  get #history(): Fold<string[]> {
    const isOther = this.#mix.hasTwoBuilds && this.#builds.size % 2 === 1
    const build =
      this.#builds.get(sim.current) ?? (isOther ? rebuilt(this.#firstBuild) : this.#firstBuild)
    this.#builds.set(sim.current, build)
    return build
  }

  readonly program = (store: Store, machine: Machine): void => {
    const [{ world }, mix] = [this, this.#mix]
    const { callMs, operateMs } = mix
    for (let lane = 0; lane < 2; lane++) {
      if (mix.deposits) world.repeat(3 * callMs, () => this.#deposit(store))
      if (mix.writes) world.repeat(2 * callMs, () => this.#compareOne(store))
    }
    if (mix.claims) world.repeat(2 * callMs, () => this.#claim(store))
    if (mix.writes) world.repeat(callMs, () => this.#write(store))
    if (mix.writes) world.repeat(operateMs, () => this.#remove(store))
    if (mix.writes && mix.hasFaulty) world.repeat(operateMs, () => this.#runFaulty(store))
    if (mix.compacts) world.repeat(3 * operateMs, () => this.#purging.compact(store, machine))
    if (mix.expires) world.repeat(2 * operateMs, () => this.#setRule(store))
    if (mix.threatens) world.repeat(2 * operateMs, () => this.#threaten(store))
    if (mix.projects) world.repeat(200, () => this.#projectAndPause(store))
    if (mix.subscribes) void this.#subscribe(store)
  }

  async #think(): Promise<void> {
    if (this.#mix.decideMs > 0) await sleep(spread(0.1, this.#mix.decideMs))
  }

  async #deposit(store: Store): Promise<void> {
    const { world } = this
    const [entity, mark] = [pick(this.#mix.accounts), `mark-${this.#marks++}`]
    const decide = async (marks: string[], version: number) => {
      if (marks.length !== version + 1)
        fail('a command decides on a wrong state', `${entity} ${version} ${marks}`)
      await this.#think()
      return { fact: 'deposited', payload: { mark } }
    }
    const call = () => store.execute(this.#history, entity, decide, { id: uuidFrom(mark) })
    // A caller repeats a command that has failed, and sometimes one that has not.
    for (; world.isBusy && !sim.current.isClosing; await sleep(20)) {
      const result = (await world.attempt(`execute ${entity} ${mark}`, call, isConflict))?.value
      if (!result) continue
      const position = result.receipt?.position
      if (!result.state.includes(mark)) fail("a command's state lacks its own event", mark)
      if ((this.#acknowledged.get(mark) ?? position) !== position)
        fail('a command is stored twice', mark)
      this.#acknowledged.set(mark, position)
      if (chance(0.9)) return
    }
  }

  #claim(store: Store): Promise<unknown> {
    const name = `name:${Math.floor(sim.now / 700)}`
    const field = this.#mix.renames ? pick(['mark', 'label']) : 'mark'
    const decide = async (marks: string[]) => {
      await this.#think()
      const entity = `claim:${this.#marks++}`
      return marks.length > 0
        ? []
        : { entity, fact: 'claimed', tags: [name], payload: { [field]: name } }
    }
    const match = chance(0.5)
      ? { fact: 'claimed', tags: { any: [name] } }
      : { entity: { prefix: 'claim:' }, fact: 'claimed', payload: { mark: name } }
    const call = () => store.execute(this.#listing, [match], decide)
    return this.world.attempt(`claim ${name}`, call, isConflict)
  }

  async #write(store: Store): Promise<void> {
    const [entity, mark] = [pick(this.#mix.notes), `secret-${this.#marks++}.`]
    const event = { entity, fact: 'noted', payload: { mark } }
    if (await this.world.attempt(`append ${entity} ${mark}`, () => store.append(event)))
      this.#notes.push(event)
  }

  async #change<T>(name: string, call: () => Promise<T>, isExpected?: (error: Failure) => boolean) {
    const changes = this.#changes
    changes.count++
    changes.open++
    const result = await this.world.attempt(name, call, isExpected)
    changes.count++
    if (result) changes.open--
    return result?.value
  }

  async #remove(store: Store): Promise<void> {
    const target = pick(this.#notes.slice(-6))
    if (!target) return
    const [how, isOne, { entity, payload }] = [pick(['delete', 'redact']), chance(0.5), target]
    const covered = isOne ? [target] : this.#notes.filter((one) => one.entity === entity)
    const name = `${how} ${entity} ${isOne ? payload.mark : ''}`
    const done = await this.#change(name, () =>
      store[how](isOne ? { entity, payload } : { entity }),
    )
    // An event that another deletion hides may come back, so only runs without undeletions search the files.
    if (done && !this.#mix.undeletes)
      for (const one of covered) this.#purging.removed.add(one.payload.mark)
    const id = done?.id
    if (!id || !this.#mix.undeletes || chance(0.5)) return
    await sleep(spread(0.1, 300))
    const isFinal = ({ code }: Failure) => code === 'ERR_INVALID_ARGUMENT'
    await this.#change('undelete', () => store.undelete(id), isFinal)
  }

  #runFaulty(store: Store): Promise<unknown> {
    const what = pick([pick(this.#mix.notes), 'query', 'projection'])
    return this.world.attempt(`faulty ${what}`, async () => {
      if (what === 'query') return store.load(faulty(this.#listing), [NOTES])
      if (what !== 'projection') return store.load(faulty(this.#history), what)
      await using projection = store.project(faulty(this.#totals), NOTES)
      return await projection.upTo()
    })
  }

  #compareOne(store: Store): Promise<unknown> {
    const what = pick([pick(this.#mix.notes), 'query', 'projection', 'standing'])
    return this.world.attempt(`compare ${what}`, () => this.#compare(store, what))
  }

  /** Compares a state that may come from a snapshot with the events, unless a deletion came in between. */
  async #compare(store: Store, what: string): Promise<void> {
    const [{ world }, changes] = [this, this.#changes]
    const { count } = changes
    const isStable = () =>
      world.isCalm || (changes.open === 0 && changes.count === count && world.mode !== 'nodes')
    const wasStable = isStable()
    const [state, events] = await this.#stateWithEvents(store, what)
    note(`${what}: ${state}`)
    const expected = events.map(markOf)
    if (wasStable && isStable() && `${state}` !== `${expected}`)
      fail(`a ${what.split(':')[0]}'s state differs from its events`, `${state}, not ${expected}`)
  }

  async #stateWithEvents(
    store: Store,
    what: string,
  ): Promise<[readonly string[], RecordedEvent[]]> {
    const upTo = (asOf: number) => store.query(NOTES, { asOf }).toArray()
    if (what === 'query') {
      const { state, head } = await store.load(this.#listing, [NOTES])
      return [state, await upTo(head)]
    }
    if (what === 'projection') {
      await using projection = store.project(this.#totals, NOTES)
      if (this.world.isBusy) await sleep(spread(1, 1500))
      await projection.upTo()
      return [projection.state, await upTo(projection.position)]
    }
    if (what === 'standing') {
      const projection = this.#standingIn(store)
      await projection.upTo()
      return [projection.state, await upTo(projection.position)]
    }
    const { state, version } = await store.load(this.#history, what)
    return [state, (await store.stream(what).toArray()).filter((one) => one.version <= version)]
  }

  #standingIn(store: Store): Projection<string[]> {
    let projection = this.#standing.get(store)
    if (projection === undefined) {
      projection = store.project({ ...this.#totals, name: pick([undefined, 'standing']) }, NOTES)
      this.#standing.set(store, projection)
      projection.stopped.catch(() => this.#standing.delete(store))
    }
    return projection
  }

  /**
   * Sets rules that would destroy the accounts and the claims, which their folds must prevent. A call that fails for
   * expired events then ends the run. A fold holds for good only once its record is stored, so this waits for that.
   */
  #threaten(store: Store): Promise<unknown> {
    return this.world.attempt('threat', async () => {
      let records = ''
      for await (const page of contextOf(store, 'load').state.list('model', 'need'))
        records += page.map(({ name }) => name).join()
      if (records.includes('account:') && (this.#hasProjected || !this.#mix.projects))
        await store.retention.set({ name: 'few', match: ACCOUNTS, maxCount: pick([1, 2]) })
      const maxAgeMs = pick([100, 200])
      if (records.includes('claimed'))
        await store.retention.set({ name: 'brief', match: { fact: 'claimed' }, maxAgeMs })
    })
  }

  async #setRule(store: Store): Promise<void> {
    if (this.#hasProjected || !this.#mix.projects)
      await this.world.attempt('rule', () => store.retention.set(RULE))
  }

  /** While a projection is stopped, only its record keeps a rule from expiring the events that it lacks. */
  async #projectAndPause(store: Store): Promise<void> {
    await this.world.attempt('project', () => this.#project(store))
    if (chance(0.5)) await sleep(spread(500, 4000))
  }

  async #project(store: Store): Promise<void> {
    if (this.#mix.projectsOnFullDisk && !this.#hasProjected) this.world.fillDisks()
    await using projection = store.project(this.#totals, ACCOUNTS)
    await projection.upTo()
    this.#hasProjected = true
    await sleep(spread(10, 4000))
  }

  async #subscribe(store: Store): Promise<void> {
    const own: number[] = []
    this.#received.push(own)
    try {
      for await (const { position } of store.subscribe(this.#followed, { from: 'start' }))
        own.push(position)
    } catch (thrown) {
      const error = thrown as Failure
      if (!this.world.excuses(error)) fail(`a subscription fails with ${error.code}`, error.message)
    }
  }

  /** Checks one machine, and returns what must be the same on all. */
  async #checkStore(store: Store): Promise<string> {
    const mix = this.#mix
    await store.sync()
    for (const what of [...mix.notes, 'query', 'projection', 'standing'])
      await this.#compare(store, what)
    const marks: string[] = []
    for (const entity of mix.accounts)
      marks.push(...(await store.load(this.#history, entity)).state)
    if (new Set(marks).size < marks.length) fail('a command is stored twice', marks)
    if (!mix.hasRevision && (await store.query(ACCOUNTS).count()) < marks.length)
      fail('events have expired behind a fold without a revision')
    for (const mark of this.#acknowledged.keys())
      if (!marks.includes(mark)) fail('an acknowledged command is missing', mark)
    if (mix.projects && (this.#hasProjected || !mix.expires)) {
      await using projection = store.project(this.#totals, ACCOUNTS)
      const state = await projection.upTo()
      if (`${state.toSorted()}` !== `${marks.toSorted()}`)
        fail('a projection differs from its entities', `${state}, not ${marks}`)
    }
    const claims = (await store.query({ fact: 'claimed' }).toArray()).map(markOf)
    if (new Set(claims).size < claims.length) fail('a name is claimed twice', claims)
    const positions = (await store.query(this.#followed).toArray()).map((one) => one.position)
    const wrong = this.#received.find((own) => `${own}` !== `${positions.slice(0, own.length)}`)
    if (wrong) fail('a subscription has a gap or a duplicate', `${wrong}, not ${positions}`)
    if (mix.subscribes && !this.#received.some((own) => own.length === positions.length))
      fail('a subscription is stuck')
    return `${marks} ${claims} ${(await store.query(NOTES).toArray()).map(markOf)}`
  }

  async check(): Promise<void> {
    const { world } = this
    const results = new Set<string>()
    for (const machine of world.programs) {
      await sleep(500)
      results.add(await world.check('check', (store) => this.#checkStore(store), machine))
      await world.check('compact', (store) => this.#purging.compact(store, machine), machine)
    }
    if (results.size > 1) fail('machines differ', [...results].join(' / '))
  }
}

export async function commands(mode: Mode): Promise<void> {
  const run = new CommandRun(mode)
  await run.world.run(run.program, pick([2500, 5000]))
  await run.check()
}
