// Compares the members in a log with what the callers in members.mjs were told.
import { expect } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { ADDRESSES, CLAIMS, emailOf, GREETERS, withEmail, withTag } from './domain.mjs'
import { assertNoPlaintext } from './plaintext.mjs'

export interface MemberNote {
  readonly is: string
  readonly at: number
  readonly by: number
  readonly call: string
  readonly address: number
  readonly way: string
  readonly subject: string
  readonly position: number
}

/** A call that has tried to get an address. It has no outcome if an outage or a kill has interrupted it. */
interface Call extends MemberNote {
  outcome?: MemberNote
}

interface Claim {
  readonly member: string
  readonly position: number
  readonly call: Call
}

/** Other processes hear of an erasure within a second, unless they are frozen or the machine is very busy. */
const NEWS_MS = 15_000

const positionsOf = (events: readonly RecordedEvent[]) => events.map(({ position }) => position)

/** Holds for any copy of the store: a search finds exactly the members who are not erased, and no two of them share an address. */
export async function checkSearches(store: Store): Promise<void> {
  for (let address = 0; address < ADDRESSES; address++) {
    const tagged = await store.query(withTag(address)).toArray()
    const found = await store.query(withEmail(emailOf(address))).toArray()
    expect(positionsOf(found)).toEqual(positionsOf(tagged.filter(({ erased }) => !erased)))
  }
  const current = new Map<string, string>()
  for await (const { entity, erased, payload } of store.query({ fact: CLAIMS }))
    if (!erased) current.set(entity, (payload as { email: string }).email)
  expect([...current.values()], 'the addresses of members').toEqual([...new Set(current.values())])
}

/** Checks the final store. Returns the number of claims that an erasure has made possible. */
export async function checkMembers(store: Store, notes: readonly MemberNote[]): Promise<number> {
  const calls = new Map<string, Call>()
  for (const note of notes) {
    const call = calls.get(note.call)
    if (note.is === 'claiming') calls.set(note.call, { ...note })
    else if (call !== undefined) call.outcome = note
  }
  const claims = (await store.query({ fact: CLAIMS }).toArray()).map((event) => ({
    member: event.entity,
    position: event.position,
    call: calls.get((event.metadata as { call: string }).call) as Call,
  }))
  for (const call of calls.values()) {
    if (call.outcome === undefined) continue
    const stored = claims.filter((claim) => claim.call === call).map(({ position }) => position)
    const { is, position } = call.outcome
    expect(stored, JSON.stringify(call)).toEqual(is.startsWith('claimed') ? [position] : [])
    if (is === 'taken') checkRefusal(call, claims, notes)
  }
  await checkErasures(store, notes)
  await checkFailures(store)
  return checkUniqueness(claims, notes)
}

/** Whoever had an address before a claim must have been erased by the end of that call, or have moved on if it was a command. */
function checkUniqueness(claims: readonly Claim[], notes: readonly MemberNote[]): number {
  const erasingAt = new Map<string, number>()
  for (const { is, subject, at } of notes)
    if (is === 'erasing') erasingAt.set(subject, Math.min(at, erasingAt.get(subject) ?? at))
  const latest = new Map<string, Claim>()
  let freed = 0
  for (const [nth, claim] of claims.entries()) {
    const { way, address, outcome } = claim.call
    const earlier = way === 'unless' ? claims.slice(0, nth) : [...latest.values()]
    const rivals = earlier.filter(({ call }) => call.address === address)
    const isErased = ({ member }: Claim) =>
      (erasingAt.get(member) ?? Infinity) < (outcome?.at ?? Infinity)
    const holders = rivals.filter((rival) => !isErased(rival))
    expect(holders, `members who had the address of ${JSON.stringify(claim)}`).toEqual([])
    if (rivals.length > 0) freed++
    latest.set(claim.member, claim)
  }
  return freed
}

/** An address is refused only for a member whose erasure the caller could not know of. */
function checkRefusal(refused: Call, claims: readonly Claim[], notes: readonly MemberNote[]): void {
  const isKnown = ({ is, by, at }: MemberNote) =>
    is === 'erased' && at + (by === refused.by ? 0 : NEWS_MS) < refused.at
  const erased = new Set(notes.filter(isKnown).map(({ subject }) => subject))
  const isHolder = ({ member, call }: Claim) =>
    call.address === refused.address && call.at < (refused.outcome?.at ?? 0) && !erased.has(member)
  expect(claims.some(isHolder), `somebody had the address of ${JSON.stringify(refused)}`).toBe(true)
}

/** Each erasure that was begun is complete and recorded once, and no other member is erased. */
async function checkErasures(store: Store, notes: readonly MemberNote[]): Promise<void> {
  const sorted = (subjects: readonly string[]) => [...new Set(subjects)].sort()
  const begun = sorted(notes.filter(({ is }) => is === 'erasing').map(({ subject }) => subject))
  const records = await store.query({ entity: { prefix: 'member:' }, fact: 'forgotten' }).toArray()
  expect(records.map(({ entity }) => entity).sort(), 'the recorded erasures').toEqual(begun)
  for (const { subject, position } of notes.filter(({ is }) => is === 'erased'))
    expect(records.find(({ entity }) => entity === subject)?.position).toBe(position)
  const erased = (await store.query({ fact: CLAIMS }).toArray()).filter((event) => event.erased)
  expect(sorted(erased.map(({ entity }) => entity)), 'the erased members').toEqual(begun)
}

/** The message of a failed handler is readable with the member's key, and only until the member is erased. */
async function checkFailures(store: Store): Promise<void> {
  for (const consumer of GREETERS) {
    const parked = await store.consumers.parked(consumer).toArray()
    expect(parked.length, `dead letters of ${consumer}`).toBeGreaterThan(0)
    for (const { key, error = '' } of parked) {
      const { erased, payload } = (await store.stream(key).first()) as RecordedEvent
      if (erased) assertNoPlaintext(error, `the dead letter of ${key}, who is erased`)
      else expect(error).toContain((payload as { email: string }).email)
    }
  }
}
