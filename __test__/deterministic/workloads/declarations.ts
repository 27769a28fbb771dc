// Processes with different declarations of personal data, or none, append, search, fail and erase. Each start may bring
// another version of the program.
import { type Erased, PermanentError, type RecordedEvent, type Store } from '../../../index.js'
import { knownDeclarations } from '../../../src/personal/hook.js'
import { contextOf } from '../../../src/store.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick } from '../random.js'
import { fail, note, sim, sleep } from '../scheduler.js'
import { warnings } from '../seams/platform.js'
import { type Failure, World } from '../world.js'

const subject = 'payload.customer'
const VERSIONS = {
  keyless: undefined,
  undeclared: {},
  older: {
    placed: { subject, except: ['customer', 'phone'] },
    registered: { subject: 'entity', except: ['slot'], searchable: ['mail'] },
    shipped: { subject: 'entity', except: ['customer'] },
  },
  newer: {
    placed: { subject, except: ['customer'] },
    registered: {
      subject: 'entity',
      except: ['slot'],
      searchable: ['email'],
      formerly: { email: 'mail' },
    },
    shipped: { subject, except: ['customer'] },
  },
} as const
type Version = keyof typeof VERSIONS

const isRefusal = ({ code, reason, message = '' }: Failure): boolean =>
  code === 'ERR_CONDITION_FAILED' ||
  (code === 'ERR_KEY' && reason === 'erased') ||
  /hold personal data|not told to keep|has the field 'phone' in the clear/.test(message)
const isRecorded = (store: Store): boolean =>
  knownDeclarations(contextOf(store, 'test').queue).history.stored !== undefined

const ordersOf = (store: Store, customer: string): Promise<RecordedEvent[]> =>
  store.query({ fact: 'placed', payload: { customer } }).toArray()
const parcelsOf = (store: Store, customer: string): Promise<RecordedEvent[]> =>
  store.query({ fact: 'shipped', payload: { customer } }).toArray()
const isReadableAfterErasure = (parcel: RecordedEvent): boolean => {
  const { customer, street } = parcel.payload as { customer: string; street?: string }
  return street !== undefined && parcel.subject !== customer
}
const isDecrypted = (event: RecordedEvent): boolean => event.subject !== undefined && !event.erased

class DeclarationsRun {
  readonly world: World
  /** Without the older version, the writer can vouch for its appends, and erasures read less. */
  #versions: Version[] = ['keyless', 'undeclared', 'newer', chance(0.6) ? 'older' : 'newer']
  readonly #running = new Map<Machine, Version>()
  readonly #erased = new Set<string>()
  #isDeclared = false
  #hasConsumer = false

  constructor(mode: Mode) {
    this.world = new World(mode, VERSIONS.newer)
    this.world.deployment.declarationOf = (machine) => {
      const version = pick(this.#versions)
      note(`the version is ${version}`)
      this.#running.set(machine, version)
      return VERSIONS[version]
    }
  }

  #someone(): string {
    return `person:${this.#erased.size + pick([0, 1, 2])}`
  }

  readonly program = (store: Store, machine: Machine): void => {
    const [{ world }, version] = [this, this.#running.get(machine) as Version]
    this.#isDeclared ||= isRecorded(store)
    world.repeat(200, () => this.#order(store))
    world.repeat(700, () => this.#appendUndeclared(store))
    if (version === 'keyless') return
    void this.#consume(store)
    world.repeat(500, () => this.#ship(store))
    world.repeat(150, () => world.attempt('read', () => this.#checkErasures(store)))
    if (version === 'undeclared') return
    world.repeat(400, () => this.#register(store, version === 'older' ? 'mail' : 'email'))
    world.repeat(800, () =>
      world.attempt('erase', () => this.#erase(store, this.#someone(), version)),
    )
  }

  async #order(store: Store): Promise<void> {
    const customer = this.#someone()
    // A node may not have applied the declaration yet.
    const isDeclared = this.#isDeclared && this.world.mode !== 'nodes'
    const address = `secret-${customer}-address${isDeclared ? '-late' : ''}.`
    const events = [
      {
        entity: 'orders',
        fact: 'placed',
        payload: { customer, address, phone: `secret-${customer}-phone.` },
      },
      { entity: customer, fact: 'reminded' },
    ]
    await this.world.attempt(`order ${customer}`, () => store.append(events), isRefusal)
  }

  /** No version declares this fact, so it must never be stored. */
  async #appendUndeclared(store: Store): Promise<void> {
    if (!this.#isDeclared || this.world.mode === 'nodes') return
    const event = {
      entity: this.#someone(),
      fact: 'emailChanged',
      payload: 'secret-undeclared-late.',
    }
    await this.world.attempt('undeclared', () => store.append(event), isRefusal)
  }

  /** The older version encrypts this for the parcel, so the customer's key does not reach it. */
  async #ship(store: Store): Promise<void> {
    const customer = this.#someone()
    const payload = { customer, street: `secret-${customer}-street.` }
    const event = { entity: 'parcel', fact: 'shipped', payload }
    await this.world.attempt(`ship ${customer}`, () => store.append(event), isRefusal)
  }

  async #register(store: Store, field: string): Promise<void> {
    const slot = pick([0, 1])
    const match = { fact: 'registered', payload: { [field]: `secret-@${slot}.` } }
    const event = { ...match, entity: this.#someone(), payload: { ...match.payload, slot } }
    await this.world.attempt(
      'register',
      () => store.append(event, { unless: { match } }),
      isRefusal,
    )
  }

  /** Fails for an event without personal data, and quotes what it has decrypted of one or two people. */
  async #consume(store: Store): Promise<void> {
    const handler = async ({ entity }: RecordedEvent): Promise<void> => {
      const orders = await ordersOf(store, entity)
      if (chance(0.3)) orders.unshift(...(await ordersOf(store, this.#someone())).slice(0, 1))
      const quotes = orders
        .filter(isDecrypted)
        .map(({ payload }) => (payload as { address: string }).address)
      if (quotes.length > 0) throw new PermanentError(`undeliverable: ${quotes}`)
    }
    for (; this.world.isBusy && !sim.current.isClosing; await sleep(200)) {
      const consumer = await this.world.attempt('consume', () =>
        store.consume('mails', { fact: 'reminded' }, handler, { from: 'start' }),
      )
      this.#hasConsumer ||= consumer !== undefined
      await consumer?.value.stopped.catch(() => {})
    }
  }

  async #checkErasures(store: Store): Promise<void> {
    const erasure = await store.query({ fact: 'erased' }).backwards().first()
    if (erasure && (await ordersOf(store, erasure.entity)).some(isDecrypted))
      fail('a reader of an erasure still decrypts', erasure.entity)
  }

  async #erase(store: Store, entity: string, version: Version): Promise<Erased> {
    const exposed = version === 'newer' ? 'secret-' : '-address'
    const before = await ordersOf(store, entity)
    const parcels = await parcelsOf(store, entity)
    this.#erased.add(entity)
    const result = await store.erase(entity, {
      append: { entity, fact: 'erased' },
      allowUnknown: true,
      allowOldVersions: true,
    })
    if (result.complete !== (result.reasons === undefined))
      fail('complete contradicts the reasons', entity)
    // The older version may not have heard of the newer subject yet.
    const exposedParcels = version === 'newer' ? parcels.filter(isReadableAfterErasure) : []
    const isLeft = exposedParcels.length > 0 || before.some((one) => one.text().includes(exposed))
    if (result.complete && isLeft) fail('an erasure is complete with readable data', entity)
    if (result.readable === 'unknown' && !this.world.isCalm) return result
    for (const event of before) {
      const isReported = result.readableEvents?.some(({ id }) => id === event.id)
      if (event.text().includes(exposed) && !isReported)
        fail('erase() does not report plaintext', event.position)
      if (!event.text().includes('secret-') && isReported)
        fail('erase() reports an encrypted event', event.position)
    }
    return result
  }

  /** Follows the manual's procedure for everyone whose erasure has begun. */
  async #finishErasures(store: Store, machine: Machine): Promise<void> {
    await store.sync()
    const late = [...machine.secretsIn('')].find((secret) => /-late|@/.test(secret))
    if (late) fail('plaintext is stored against the declaration', late)
    for (const person of this.#erased) {
      const { reasons = [] } = await this.#erase(store, person, 'newer')
      for (const { entity, id, members } of reasons.flatMap(({ events = [] }) => events))
        await store.redact({ entity, id }, { members })
    }
    await store.compact()
    for (const person of this.#erased) {
      const { reasons, until } = await this.#erase(store, person, 'newer')
      // A run is too short for a journal to be pruned.
      if (reasons && !(until && this.world.mode === 'nodes'))
        fail('an erasure stays incomplete', reasons.map(({ code }) => code).join())
    }
    const hasConsumer = this.#hasConsumer && (await store.consumers.get('mails'))
    const parked = hasConsumer ? await store.consumers.parked('mails').toArray() : []
    const places = {
      file: [...machine.secretsIn('')],
      'dead letter': parked.map(({ error }) => error),
      warning: warnings,
    }
    for (const [place, texts] of Object.entries(places)) {
      const text = texts.find((one) =>
        [...this.#erased].some((person) => one.includes(`secret-${person}-`)),
      )
      if (text) fail(`a ${place} has an erased person's data`, text)
    }
    for (const slot of [0, 1]) {
      const owners = (
        await store.query({ fact: 'registered', payload: { slot } }).toArray()
      ).filter(isDecrypted)
      const found = await store
        .query({ fact: 'registered', payload: { email: `secret-@${slot}.` } })
        .count()
      if (owners.length > 1 || found !== owners.length)
        fail('a renamed value is not unique', `${found} of ${owners.length}`)
    }
  }

  async check(): Promise<void> {
    const { world } = this
    const last = world.programs.at(-1) as Machine
    this.#versions = ['newer']
    await world.restart(last)
    await world.check('check', (store) => this.#finishErasures(store, last), last)
  }
}

export async function declarations(mode: Mode): Promise<void> {
  const run = new DeclarationsRun(mode)
  await run.world.run(run.program, pick([2000, 3000]))
  await run.check()
}
