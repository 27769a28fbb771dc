// Many commands on few entities, which keep their states, guess, and decide on pending events. Beside them, events are
// deleted or expire, or snapshots are corrected. Each command must behave as if it had run alone, at some moment
// during its call, also if its `decide` reads the store or its signal is aborted. Nothing calls sync() before the end.
import { type Fold, type RecordedEvent, type Store, uuidFrom } from '../../../index.js'
import type { Mode } from '../machines.js'
import { chance, pick, spread } from '../random.js'
import { fail, note, remark, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'
import { Abort } from './aborts.js'
import { listOf } from './lists.js'

const MAX_COMMANDS = 120
const REFUSED = { code: 'REFUSED' }
const EXPECTED = [REFUSED.code, 'ERR_WRONG_EXPECTED_VERSION', 'ERR_LIMIT_EXCEEDED']

/** One call of `decide`. Its mark is the payload of its event, and a state is a list of such marks. */
interface Decision {
  readonly entity: string
  readonly command: number
  readonly mark: string
  readonly seen: readonly string[]
  /** The marks in the entity's stream, if `decide` has read that. */
  read?: readonly string[]
  /** What had been acknowledged when the command was called. */
  readonly stored: readonly string[]
  readonly removed: readonly string[]
}

const isCorrection = (mark: string): boolean => mark.startsWith('fix')
const markOf = ({ payload }: RecordedEvent) => (payload as { mark?: string } | undefined)?.mark
const marksIn = async (store: Store, entity: string): Promise<string[]> =>
  (await store.stream(entity).toArray()).flatMap((event) => markOf(event) ?? [])

class ContentionRun {
  readonly world: World
  readonly #mix = {
    entities: pick([['stock:0'], ['stock:0', 'stock:1']]),
    beside: pick(['deletions', 'deletions', 'expiry', 'corrections', 'nothing']),
    ...{
      burst: pick([1, 4, 10]),
      ids: pick([0, 0.5, 1]),
      slow: pick([0, 0.2]),
      odd: pick([0, 0.1, 0.4]),
      reading: pick([0, 0.1, 0.5]),
      aborted: pick([0, 0.1, 0.4]),
      isolated: pick([0, 0.1]),
    },
    ...{ hasFacts: chance(0.5), hasRival: chance(0.5), compacts: chance(0.3) },
  }
  readonly #fold: Fold<string[]> = {
    name: 'marks',
    revision: 1,
    // A fold's own snapshot may overtake a correction, which is then refused.
    snapshotEvery: this.#mix.beside === 'corrections' ? 1000 : pick([5, 30]),
    ...(this.#mix.hasFacts && { facts: ['marked'] }),
    initial: () => listOf(),
    apply(marks, event) {
      const mark = markOf(event)
      return mark === undefined ? marks : listOf(...marks, mark)
    },
  }
  readonly #decisions = new Map<string, Decision>()
  /** The last decisions of the commands that have returned a state or their own refusal. */
  readonly #final: Decision[] = []
  /** The marks of each entity whose appends or corrections were acknowledged. */
  readonly #stored = new Map(this.#mix.entities.map((entity) => [entity, [] as string[]]))
  /** The marks that anyone has tried to remove, and those that are known to be gone for good. */
  readonly #doomed = new Set<string>()
  readonly #removed: string[] = []
  /** The commands that have rejected with the reason of their signal. */
  readonly #withdrawn = new Set<number>()
  #commands = 0

  constructor(mode: Mode) {
    this.world = new World(mode)
    remark(JSON.stringify(this.#mix))
  }

  readonly program = (store: Store): void => {
    const [{ world }, { burst, beside, hasRival, compacts, entities }] = [this, this.#mix]
    const repeat = (ms: number, name: string, call: () => Promise<unknown>) =>
      world.repeat(ms, () => world.attempt(name, call))
    world.repeat(60 * burst, () =>
      Promise.all(Array.from({ length: burst }, () => this.#execute(store))),
    )
    if (hasRival)
      repeat(300, 'append', () => store.append({ entity: pick(entities), fact: 'other' }))
    if (beside === 'deletions') repeat(300, 'remove', () => this.#remove(store))
    if (beside === 'expiry') repeat(500, 'rule', () => this.#expire(store))
    if (beside === 'corrections' && sim.current === world.programs[0]?.process)
      repeat(300, 'correct', () => this.#correct(store))
    if (compacts) repeat(1000, 'compact', () => store.compact())
  }

  async #execute(store: Store): Promise<void> {
    if (this.#commands >= MAX_COMMANDS) return
    const { entities, ids, slow, odd, reading, aborted, isolated } = this.#mix
    const [entity, command] = [pick(entities), this.#commands++]
    const stored = this.#stored.get(entity) as string[]
    const known = { entity, command, stored: [...stored], removed: [...this.#removed] }
    const plan = chance(odd) ? pick(['refuse', 'nothing', 'invalid', 'once', 'two']) : 'append'
    const reads = chance(reading)
    const abort = chance(aborted) ? new Abort(`command ${command}`) : undefined
    const decisions: Decision[] = []
    const decide = (marks: string[]) => {
      const mark = `m${command}/${decisions.length}`
      const decision: Decision = { ...known, mark, seen: [...marks] }
      decisions.push(decision)
      this.#decisions.set(mark, decision)
      note(`decide ${entity} ${mark} after ${decision.seen.slice(-3)}`)
      abort?.onDecide()
      // Random faults would rarely hold up the append of a command that is then aborted.
      if (abort && chance(isolated)) this.world.isolateCurrent()
      const conclude = () => {
        if (plan === 'refuse') throw REFUSED
        const event = { fact: plan === 'invalid' ? 'x'.repeat(300) : 'marked', payload: { mark } }
        return plan === 'nothing' ? [] : plan === 'two' ? [event, { fact: 'other' }] : [event]
      }
      if (!reads) return chance(slow) ? sleep(spread(0.1, 50)).then(conclude) : conclude()
      return marksIn(store, entity).then((read) => {
        note(`${mark} has read ${read.slice(-3)}`)
        decision.read = read
        return conclude()
      })
    }
    // A store can recognise an async function before it calls it, but not another that returns a promise.
    const given = reads && chance(0.5) ? async (marks: string[]) => decide(marks) : decide
    const options = {
      ...(chance(ids) && { id: uuidFrom(`${command}`) }),
      ...(plan === 'once' && { attempts: 1 }),
      ...(abort && { signal: abort.signal }),
    }
    const isExpected = (error: Failure): boolean => {
      const { code = '' } = error
      if (abort?.isReason(error)) this.#withdrawn.add(command)
      if (abort?.explains(error)) return true
      if (code === REFUSED.code) this.#final.push(decisions.at(-1) as Decision)
      return EXPECTED.includes(code) && (code !== 'ERR_LIMIT_EXCEEDED' || plan === 'invalid')
    }
    const call = () => store.execute(this.#fold, entity, given, options)
    const result = (await this.world.attempt(`execute ${command} ${plan}`, call, isExpected))?.value
    abort?.onSettled()
    if (plan === 'once' && decisions.length > 1)
      fail('a command with one attempt decides twice', command)
    if (result === undefined || result.receipt?.duplicate) return
    const last = decisions.at(-1) as Decision
    const expected = this.#lasting(result.receipt ? [...last.seen, last.mark] : last.seen)
    // If its events have expired before its receipt has arrived, it returns the current state.
    const isLater =
      this.#mix.beside === 'expiry' && result.version > (result.receipt?.lastVersion ?? Infinity)
    if (
      `${this.#lasting(result.state).slice(0, isLater ? expected.length : undefined)}` !==
      `${expected}`
    )
      fail('a command returns a wrong state', `${last.mark}: ${result.state}`)
    result.state.push('changed by the caller')
    this.#final.push(last)
    if (result.receipt) stored.push(last.mark)
  }

  async #remove(store: Store): Promise<void> {
    const entity = pick(this.#mix.entities)
    const mark = pick(this.#stored.get(entity)?.slice(-5) ?? [])
    if (mark === undefined || this.#doomed.has(mark)) return
    this.#doomed.add(mark)
    await store[pick(['delete', 'redact'])]({ entity, payload: { mark } })
    note(`removed ${mark}`)
    this.#removed.push(mark)
  }

  async #expire(store: Store): Promise<void> {
    await store.retention.set({ name: 'old', match: {}, behindSnapshot: 'marks' })
    await store.retention.delete('old')
  }

  async #correct(store: Store): Promise<void> {
    const [entity, mark] = [pick(this.#mix.entities), `fix${sim.now}`]
    const { state, version } = await store.load(this.#fold, entity)
    if (version < 0) return
    await store.snapshots.save(entity, { name: 'marks', version, state: listOf(...state, mark) })
    // Another node uses a correction only once that has reached it.
    if (this.world.mode !== 'nodes') this.#stored.get(entity)?.push(mark)
  }

  #lasting(marks: readonly string[]): string[] {
    return marks.filter((mark) => !this.#doomed.has(mark) && !isCorrection(mark))
  }

  #checkDecision({ mark, seen, stored, removed }: Decision, history: readonly string[]): void {
    const lasting = this.#lasting(seen)
    const length = history.includes(mark) ? history.indexOf(mark) : lasting.length
    if (`${lasting}` !== `${history.slice(0, length)}`)
      fail(
        'commands are not serialisable',
        `${mark} saw ${lasting.slice(-5)}, not ${history.slice(0, length).slice(-5)}`,
      )
    const missing = stored.find((one) => !seen.includes(one) && !this.#doomed.has(one))
    if (missing) fail('a command has missed an earlier write', `${mark} lacks ${missing}`)
    const gone = removed.find((one) => seen.includes(one))
    if (gone) fail('a command has decided on a removed event', `${mark} has ${gone}`)
  }

  /**
   * A decision that stands has read every event that its state has, unless that has expired. If it is stored, it has read no
   * others, because its append proves that the entity had none.
   */
  #checkRead({ mark, seen, read }: Decision, history: readonly string[]): void {
    if (read === undefined) return
    const [inState, inStream] = [this.#lasting(seen), this.#lasting(read)]
    const mayHaveExpired = this.#mix.beside === 'expiry'
    if (mayHaveExpired && inStream.length === 0) return
    const expired = mayHaveExpired ? history.slice(0, history.indexOf(inStream[0] as string)) : []
    const all = [...expired, ...inStream]
    const compared = history.includes(mark) ? all : all.slice(0, inState.length)
    if (`${compared}` !== `${inState}`)
      fail(
        'a decision has read other events than its state has',
        `${mark} read ${inStream.slice(-5)}, but its state has ${inState.slice(-5)}`,
      )
  }

  async check(store: Store): Promise<void> {
    await store.sync()
    for (const [entity, stored] of this.#stored) {
      const history = this.#lasting((await store.load(this.#fold, entity)).state)
      const visible = this.#lasting(await marksIn(store, entity))
      const expired = this.#mix.beside === 'expiry' ? history.length - visible.length : 0
      if (`${history.slice(expired)}` !== `${visible}`)
        fail('a state differs from its events', `${history}`)
      const lost = this.#lasting(stored).find((mark) => !history.includes(mark))
      if (lost) fail('an acknowledged command is missing', lost)
      const appended = history.map((mark) => this.#decisions.get(mark) as Decision)
      if (new Set(appended.map(({ command }) => command)).size < appended.length)
        fail('a command is stored twice', history)
      const withdrawn = appended.find(({ command }) => this.#withdrawn.has(command))
      if (withdrawn)
        fail("a command is stored after rejecting with its signal's reason", withdrawn.mark)
      for (const decision of [...appended, ...this.#final]) {
        if (decision.entity !== entity) continue
        this.#checkDecision(decision, history)
        this.#checkRead(decision, history)
      }
    }
  }
}

export async function contention(mode: Mode): Promise<void> {
  const run = new ContentionRun(mode)
  const { world } = run
  await world.run(run.program, 2500)
  for (const machine of world.programs)
    await world.check('check', (store) => run.check(store), machine)
}
