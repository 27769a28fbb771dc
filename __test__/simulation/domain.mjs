// The application that the simulation runs: its tenants, names and folds.
import { createHmac } from 'node:crypto'

export const TENANTS = ['acme', 'globex']

/** The journal of a store in PostgreSQL. Its base is renewed, and its entries are pruned, many times in a run. */
export const HOME = { name: 'simulation', keepMs: 2000 }

/** A lane is named like `acme/3`, and owns the entities, values and rules that begin with its name and a slash. */
export const tenantOf = (lane) => lane.split('/')[0]
export const laneOf = (entity) => entity.split('/', 2).join('/')

/** Marks a value that must leave the files when it is deleted. */
export const secret = (lane, step, part) => `secret-${lane.split('/')[1]}-${step}-${part}.`
/** Marks a value that is encrypted, and must never be in a file. */
export const plaintext = (lane, step) => secret(lane, step, 'plaintext')
/** The end of every such value. */
export const PLAINTEXT = '-plaintext.'
export const secretsIn = (text) => text.match(/secret-\d+-\d+-[a-z]+\./g) ?? []

/** Saved for each entity. Retention rules expire deposits behind its snapshots. */
export const balance = {
  name: 'balance',
  revision: 1,
  facts: ['deposited'],
  snapshotEvery: 2,
  initial: () => 0,
  apply: (cents, { payload }) => cents + payload.cents,
}

/** Each of these events commits together with a row. */
export const bookings = { facts: ['booked'], initial: () => 0, apply: (n) => n + 1 }

/** Saved for each query, which names a person's tag. */
export const mails = {
  name: 'mails',
  revision: 1,
  facts: ['registered', 'mailed'],
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n) => n + 1,
}

/** A projection whose totals outlive their events. */
export const samples = {
  name: 'samples',
  revision: 1,
  snapshotEvery: 2,
  initial: () => ({}),
  apply(counts, { entity }) {
    counts[laneOf(entity)] = (counts[laneOf(entity)] ?? 0) + 1
  },
}
export const SAMPLES = { entity: { glob: '*/meter' }, fact: 'sampled' }

/** A projection that holds personal data, some of it encrypted. */
export const people = {
  name: 'people',
  revision: 1,
  snapshotEvery: 2,
  initial: () => ({}),
  apply(known, { entity, payload }) {
    known[entity] = [...(known[entity] ?? []), payload?.name ?? payload?.address ?? null]
  },
}
export const PEOPLE = { entity: { glob: '*/person:*' }, fact: ['registered', 'moved'] }

/** The number of e-mail addresses for which members compete. */
export const ADDRESSES = 6
export const emailOf = (address) => `member-${address}${PLAINTEXT}`
/** The facts by which a member gets an address. */
export const CLAIMS = ['joined', 'readdressed']
export const withEmail = (email) => ({ fact: CLAIMS, payload: { email } })
export const withTag = (address) => ({ fact: CLAIMS, tags: { all: [`address:${address}`] } })
/** The consumers that fail for every new member, with a message that quotes the address. */
export const GREETERS = ['greeting', 'greeting workers']

/** It has no id, so the store has to recognise a repeated erasure by itself. */
export const erasureRecord = (entity, payload) => ({ entity, fact: 'forgotten', payload })

/** Signs a tenant's token. Its limits are spelled in one of several ways, as different issuers would. */
export function tokenOf(tenant, key, spelling) {
  const [pattern, prefix] = [`${tenant}/*`, { prefix: `${tenant}/` }]
  const entity = [pattern, prefix, [prefix, pattern]][spelling % 3]
  const exp = Math.floor(Date.now() / 1000) + 10 * 86_400
  const parts = [{ alg: 'HS256' }, { sub: tenant, exp, tetralog: { right: 'append', entity } }]
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${text}.${createHmac('sha256', key).update(text).digest('base64url')}`
}
