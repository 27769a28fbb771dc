// People register with encrypted, unique addresses and are erased, beside folds, a failing consumer and compactions.
import { type Fold, PermanentError, type RecordedEvent, type Store } from '../../../index.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick, spread } from '../random.js'
import { fail, note, remark, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'
import { listOf } from './lists.js'

const PERSONAL = {
  registered: { subject: 'entity', except: ['slot'], searchable: ['address'] },
  noted: { subject: 'entity' },
} as const
const PEOPLE = { fact: ['registered', 'noted'] }
const SLOTS = [0, 1, 2]

/** `slot` is the number of the address, which stays readable after an erasure. */
type Payload = { readonly secret?: string; readonly slot?: number }
const payloadOf = (event: RecordedEvent): Payload => (event.payload ?? {}) as Payload
const withAddress = (slot: number) => ({
  fact: 'registered',
  payload: { address: `secret-@${slot}.` },
})
const secretsOf = (events: readonly RecordedEvent[]): string[] =>
  events.filter(({ erased }) => !erased).map((one) => `${one.entity} ${payloadOf(one).secret}`)

/** These follow from an erasure or from a competitor. */
const isRefusal = ({ code, reason }: Failure): boolean =>
  code === 'ERR_CONDITION_FAILED' ||
  code === 'ERR_WRONG_EXPECTED_VERSION' ||
  (code === 'ERR_KEY' && reason === 'erased')

class EncryptionRun {
  readonly world: World
  readonly #mix = {
    ...{ callMs: pick([150, 400]), eraseMs: pick([400, 1200]) },
    ...{ folds: chance(0.7), consumes: chance(0.6), compacts: chance(0.5) },
  }
  readonly #fold: Fold<string[]> = {
    name: 'secrets',
    revision: 1,
    snapshotEvery: pick([1, 3]),
    initial: () => listOf(),
    apply: (all, event) => listOf(...all, ...secretsOf([event])),
  }
  readonly #people: string[] = []
  /** The acknowledged events, as `secretsOf()` shows them. */
  readonly #stored: string[] = []
  /** The people whose erasure has begun, and whether it was acknowledged. */
  readonly #erasures = new Map<string, boolean>()
  #count = 0

  constructor(mode: Mode) {
    this.world = new World(mode, PERSONAL)
    remark(JSON.stringify(this.#mix))
  }

  readonly program = (store: Store, machine: Machine): void => {
    const [{ world }, { callMs, eraseMs, folds, consumes, compacts }] = [this, this.#mix]
    world.repeat(2 * callMs, () => this.#register(store))
    world.repeat(callMs, () => this.#write(store))
    world.repeat(eraseMs, () => this.#people.length > 0 && this.#erase(store, pick(this.#people)))
    if (world.mode === 'nodes' && world.deployment.reads === 'current')
      world.repeat(callMs / 4, () => this.#readErased(store))
    if (folds) world.repeat(2 * callMs, () => world.attempt('fold', () => this.#state(store)))
    if (consumes) void this.#consume(store)
    if (compacts) world.repeat(2 * eraseMs, () => world.attempt('compact', () => store.compact()))
    world.repeat(2000, () => checkFiles(machine))
  }

  async #register(store: Store): Promise<void> {
    const [entity, slot] = [`person:${this.#count}`, pick(SLOTS)]
    const match = withAddress(slot)
    const payload = { ...match.payload, slot, secret: `secret-${this.#count++}.` }
    const call = () => store.append({ entity, fact: 'registered', payload }, { unless: { match } })
    if (!(await this.world.attempt(`register ${entity} ${slot}`, call, isRefusal))) return
    this.#people.push(entity)
    this.#stored.push(`${entity} ${payload.secret}`)
  }

  async #write(store: Store): Promise<void> {
    const [entity, secret] = [pick(this.#people.slice(-4)), `secret-${this.#count++}.`]
    if (entity === undefined) return
    const event = { entity, fact: 'noted', payload: { secret } }
    const call = (): Promise<unknown> =>
      chance(0.5) ? store.append(event) : store.execute(this.#fold, entity, () => event)
    if (await this.world.attempt(`append ${entity}`, call, isRefusal))
      this.#stored.push(`${entity} ${secret}`)
  }

  async #erase(store: Store, entity: string): Promise<void> {
    if (this.#erasures.get(entity)) return
    this.#erasures.set(entity, false)
    const call = () => store.erase(entity, { append: { entity, fact: 'erased' } })
    if (!(await this.world.attempt(`erase ${entity}`, call))) return
    this.#erasures.set(entity, true)
    const read = await this.world.attempt('read', () =>
      store.query({ entity, ...PEOPLE }).toArray(),
    )
    if (secretsOf(read?.value ?? []).length > 0) fail('the erasing process still decrypts', entity)
    const decide = (secrets: string[]): void => {
      if (secrets.some((one) => one.includes('secret-')))
        fail('a command of the erasing process has a kept secret', entity)
    }
    await this.world.attempt('execute', () => store.execute(this.#fold, entity, decide), isRefusal)
  }

  /** On nodes, no read decrypts a person whose erasure was acknowledged before it began. */
  async #readErased(store: Store): Promise<void> {
    const erased = [...this.#erasures].filter(([, isDone]) => isDone).map(([entity]) => entity)
    const read = await this.world.attempt('read', () => store.query(PEOPLE).toArray())
    const [secret] = secretsOf(read?.value.filter(({ entity }) => erased.includes(entity)) ?? [])
    if (secret) fail('another node still decrypts', secret)
  }

  async #state(store: Store, how = pick(['load', 'project'])): Promise<string[]> {
    if (how === 'load') return (await store.load(this.#fold, [PEOPLE])).state
    await using projection = store.project({ ...this.#fold, name: 'view' }, PEOPLE)
    if (this.world.isBusy) await sleep(spread(1, 1500))
    return [...(await projection.upTo())]
  }

  async #consume(store: Store): Promise<void> {
    const handler = (event: RecordedEvent): void => {
      note(`handle ${event.position}`)
      if (!event.erased && event.position % 3 === 0)
        throw new PermanentError(`poison ${payloadOf(event).secret}`)
    }
    const consume = () => store.consume('mails', PEOPLE, handler, { from: 'start', onParked() {} })
    for (; !sim.current.isClosing; await sleep(200)) {
      const consumer = (await this.world.attempt('consume', consume))?.value
      await consumer?.stopped.catch((error: Failure) => {
        if (!sim.current.isClosing) fail(`a consumer stops with ${error.code}`, error.message)
      })
    }
  }

  async #checkStore(store: Store): Promise<void> {
    await store.sync()
    const events = await store.query(PEOPLE).toArray()
    const readable = secretsOf(events)
    const isErased = (text: string) => this.#erasures.has(text.split(' ')[0] as string)
    if (readable.some(isErased)) fail('an erased person is readable', readable.find(isErased))
    const lost = this.#stored.find((one) => !isErased(one) && !readable.includes(one))
    if (lost) fail('an encrypted event is unreadable', lost)
    for (const how of ['load', 'project'] as const) {
      const state = await this.#state(store, how)
      if (`${state}` !== `${readable}`)
        fail(`${how}() differs from the readable events`, `${state}, not ${readable}`)
    }
    for (const slot of SLOTS) {
      const owners = secretsOf(events.filter((event) => payloadOf(event).slot === slot))
      const found = secretsOf(await store.query(withAddress(slot)).toArray())
      if (owners.length > 1) fail('two people have one address', owners)
      if (`${found}` !== `${owners}`) fail('a search is wrong', `${found}, not ${owners}`)
    }
    const recorded = (await store.query({ fact: 'erased' }).toArray()).map(({ entity }) => entity)
    if (`${recorded.sort()}` !== `${[...this.#erasures.keys()].sort()}`)
      fail('an erasure is not recorded exactly once', recorded)
    if (!this.#mix.consumes) return
    for (const { key, error } of await store.consumers.parked('mails').toArray())
      if (isErased(key) && error.includes('secret-'))
        fail('a dead letter quotes an erased person', key)
  }

  async check(): Promise<void> {
    const { world } = this
    for (const entity of this.#erasures.keys())
      await world.check('erase', (store) => this.#erase(store, entity))
    // Other processes drop an erased key from their caches within a second.
    await sleep(3000)
    for (const machine of world.programs) {
      await world.check('check', (store) => this.#checkStore(store), machine)
      checkFiles(machine)
    }
  }
}

function checkFiles(machine: Machine): void {
  const [secret] = machine.secretsIn('')
  if (secret) fail('a file has a plaintext', secret)
}

export async function encryption(mode: Mode): Promise<void> {
  const run = new EncryptionRun(mode)
  await run.world.run(run.program, pick([2500, 4000]))
  await run.check()
}
