// Members compete for a few e-mail addresses, which are encrypted and must be unique. They join, change their address, and are
// erased, in all processes at once. members-check.ts compares the log with what each caller was told.
//
// An event has a clear tag with the number of its address, so the checks know the address after an erasure too.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  ADDRESSES,
  CLAIMS,
  emailOf,
  erasureRecord,
  PLAINTEXT,
  withEmail,
  withTag,
} from './domain.mjs'
import { exportOf } from './model.mjs'
import { readNotes, writeNote } from './notes.mjs'
import { assertNoPlaintextInError, checkedErase } from './plaintext.mjs'

/** All processes write to one file, so any of them can complete an erasure that a kill has interrupted. */
export const memberNotesIn = (notes) => join(notes, 'members')

/** The current address of each member. Its snapshots hold plaintext, so they must be encrypted. */
const addresses = {
  name: 'addresses',
  revision: 1,
  snapshotEvery: 2,
  initial: () => ({}),
  apply(known, event) {
    if (event.erased) delete known[event.entity]
    else known[event.entity] = event.payload.email
  },
}

const notErased = (events) => events.filter(({ erased }) => !erased).map(({ position }) => position)

function unfinishedErasures(path) {
  const begun = new Map()
  for (const { is, subject, address } of readNotes(path)) {
    if (is === 'erasing') begun.set(subject, { subject, address })
    if (is === 'erased') begun.delete(subject)
  }
  return [...begun.values()]
}

/** `post` calls the store's server as an administrator. */
export function membersOf(store, vault, { by, notes }, { random, post, isOutage }) {
  const note = (is, fields) => writeNote(memberNotesIn(notes), is, { by, ...fields })
  const erasures = unfinishedErasures(memberNotesIn(notes))
  for (const { subject } of erasures) note('erasure resumed', { subject })
  const records = store.subscribe({ fact: 'forgotten' }, { from: 'now' })[Symbol.asyncIterator]()
  let nextRecord
  let onErasure
  let hasBegun = false
  let calls = 0
  let mistakesMade = 0

  /** Each way to claim an address resolves with the receipt, or with the reason why nothing was stored. */
  const WAYS = {
    async unless(event) {
      const withId = { ...event, id: randomUUID() }
      const options = { unless: { match: withEmail(event.payload.email) } }
      const receipt = await store.append(withId, options)
      const again = await store.append(withId, options).catch((cause) => {
        throw cause.code === 'ERR_CONDITION_FAILED' ? new Error('No duplicate', { cause }) : cause
      })
      assert.deepEqual([again.duplicate, again.position], [true, receipt.position])
      return receipt
    },

    command: (event) => decideOn(event.payload.email, [], () => event),

    async change(event) {
      const { subject: entity } = (await anyMember()) ?? {}
      if (entity === undefined) return 'no member'
      const { email } = event.payload
      return decideOn(email, [{ entity, fact: CLAIMS }], ({ [entity]: previous }) => {
        const payload = { member: entity, email, previous }
        return previous && { ...event, entity, fact: 'readdressed', payload }
      })
    },
  }

  async function decideOn(email, more, decide) {
    const query = [withEmail(email), { fact: 'readdressed', payload: { previous: email } }, ...more]
    const isTaken = (known) => Object.values(known).includes(email)
    const ifFree = (known) => (isTaken(known) ? undefined : decide(known))
    const { state, receipt } = await store.execute(addresses, query, ifFree, { attempts: 1000 })
    return receipt ?? (isTaken(state) ? 'taken' : 'no member')
  }

  async function holdersOf(address) {
    return store.query(withEmail(emailOf(address))).toArray()
  }

  /** Returns a member who is not erased, with an address that they have or had. */
  async function anyMember() {
    const first = random(ADDRESSES)
    for (let nth = 0; nth < ADDRESSES; nth++) {
      const address = (first + nth) % ADDRESSES
      const [holder] = await holdersOf(address)
      if (holder !== undefined) return { subject: holder.entity, address }
    }
  }

  async function claim(address, way = Object.keys(WAYS)[random(3)]) {
    const call = `${by}-${calls++}`
    note('claiming', { call, address, way })
    const outcome = await WAYS[way]({
      entity: `member:${call}`,
      fact: 'joined',
      tags: [`address:${address}`],
      payload: { email: emailOf(address), name: `name${PLAINTEXT}` },
      metadata: { call },
    }).catch((error) => {
      assertNoPlaintextInError(error)
      if (error.code === 'ERR_CONDITION_FAILED') return 'taken'
      if (way === 'change' && error.reason === 'erased') return 'no member'
      throw error
    })
    if (typeof outcome === 'string') note(outcome, { call })
    else note(`claimed by ${way}`, { call, position: outcome.position })
  }

  async function assertErased(subject) {
    await vault.sync()
    assert.equal((await vault.latest(subject))?.fact, 'erased', `${subject} is recorded as erased`)
  }

  /** Every process hears of an erasure at the same time, and tries twice to get the address that it has freed. */
  async function compete() {
    nextRecord ??= records.next()
    const { value: record } = (await Promise.race([nextRecord, sleep(random(500))])) ?? {}
    if (record !== undefined) {
      nextRecord = undefined
      await assertErased(record.payload.subject)
    }
    const address = (record?.payload.address ?? random(ADDRESSES)) % ADDRESSES
    const outcomes = await Promise.allSettled([claim(address), claim(address)])
    const failures = outcomes.flatMap(({ reason }) => reason ?? [])
    if (failures.length > 0) throw failures.find((error) => !isOutage(error)) ?? failures[0]
  }

  /** Each process begins with a member whose address nobody else wants, so even a short run sees an erasure free one. */
  async function firstMember() {
    const address = ADDRESSES + by
    await claim(address, 'unless')
    const [{ entity: subject } = {}] = await holdersOf(address)
    // A node may not have the event of an interrupted claim yet.
    if (subject === undefined) return
    const exported = (await exportOf(store, subject)).map(({ payload }) => payload?.email)
    assert.deepEqual(exported, [emailOf(address)], `the export for ${subject}`)
    hasBegun = true
    return { subject, address }
  }

  async function erase() {
    if (erasures.length === 0) {
      if (hasBegun && onErasure === undefined && random(8) > 0) return
      const member = await (hasBegun ? anyMember() : firstMember())
      if (!member) return
      erasures.push(member)
    }
    const [{ subject, address }] = erasures
    if ((await store.query({ entity: subject, fact: 'forgotten' }).count()) > 0)
      await assertErased(subject)
    const options = { append: erasureRecord(subject, { subject, address }) }
    note('erasing', { subject, address })
    onErasure?.()
    onErasure = undefined
    const { receipt } = await checkedErase(store, subject, options)
    note('erased', { subject, position: receipt.position })
    erasures.shift()
    const found = (await holdersOf(address)).map(({ entity }) => entity)
    assert.ok(!found.includes(subject), `${subject} is found after its erasure`)
    if (address >= ADDRESSES) await claim(address, 'unless')
    else if (random(3) > 0) return
    const again = await checkedErase(store, subject, options)
    assert.deepEqual([again.receipt.duplicate, again.receipt.position], [true, receipt.position])
    note('erasure repeated', { subject })
  }

  /** Compares a search with the clear tags. A member who is erased meanwhile may be found or not. */
  async function search() {
    const address = random(ADDRESSES)
    const { events, head } = await store.query(withTag(address)).boundary()
    const read = (filter) => store.query(filter, { asOf: head }).toArray()
    const most = notErased(events)
    const found = (await read(withEmail(emailOf(address)))).map(({ position }) => position)
    const least = notErased(await read(withTag(address)))
    const expected = most.filter((position) => least.includes(position) || found.includes(position))
    assert.deepEqual(found, expected, `the search for address ${address} up to ${head}`)
    note('searched')
  }

  /** Makes a call that must be refused, with an error that does not quote its personal data. */
  async function makeMistake() {
    const email = emailOf(random(ADDRESSES))
    const event = { entity: 'member:mistaken', fact: 'joined', payload: { email, name: email } }
    const mistakes = {
      'invalid payload': () => store.append({ ...event, payload: { email: [email], name: email } }),
      'invalid payload over HTTP': () =>
        post('/events', JSON.stringify([{ ...event, fact: 'sampled', payload: { place: 7 } }])),
      'no subject': () =>
        store.append({ ...event, fact: 'billed', payload: { floor: 0, address: email } }),
      'plaintext over HTTP': () => post('/events', JSON.stringify([event])),
      'field that is not searchable': () =>
        store.query({ fact: 'joined', payload: { name: email } }).count(),
      'search without facts': () => store.query({ payload: { email } }).count(),
      'consumer of a search': () =>
        store.consumers.create('mistaken', withEmail(email), { from: 'start' }),
    }
    const names = Object.keys(mistakes)
    const name = names[(by + mistakesMade++) % names.length]
    const attempt = async () => void (await mistakes[name]())
    const error = await attempt().catch((error) => error)
    assert.ok(error, `${name} is accepted`)
    assertNoPlaintextInError(error)
    if (error.code !== 'ERR_INVALID_ARGUMENT') throw error
    note(`refused: ${name}`)
  }

  return {
    /** Each step comes with the longest pause between two calls, and may say that it has unfinished work. */
    steps: [
      [compete, 10],
      [erase, 400, () => erasures.length > 0],
      [search, 700],
      [makeMistake, 700],
    ],
    /** Asks for an erasure, and resolves when it begins. */
    nextErasure: () =>
      new Promise((resolve) => {
        onErasure = resolve
      }),
  }
}
