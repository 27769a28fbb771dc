// All that follows the log in one process: subscriptions, projections, consumers and workers. If one stops, the process fails.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { PermanentError, RetryLater } from '../../dist/index.js'
import { GREETERS, PEOPLE, people, SAMPLES, samples, tenantOf } from './domain.mjs'
import schemas from './schemas.mjs'

const ASKED = { fact: 'asked' }
const SET = { fact: 'set' }
const DUE = { due: { at: 'payload.at' } }
const PATIENT = {
  from: 'start',
  concurrency: 3,
  retryDelayMs: [1, 20],
  attempts: 1000,
  onRetry() {},
}

/** A projection without a filter, which relies on the schemas for the facts that it gets. */
const typed = {
  decrypt: false,
  initial: () => 0,
  apply: (_, { fact }) => assert.ok(fact in schemas, fact),
}

async function follow(subscription, check) {
  let last = -1
  for await (const event of subscription) {
    assert.ok(event.position > last, `position ${event.position} came after ${last}`)
    last = event.position
    check(event)
  }
}

/** The node that runs a pull consumer may be gone. The leases then expire, and the events come again. */
function unlessFailingOver(error) {
  if (error.code !== 'ERR_OVERLOADED' || !error.message.includes('does not answer')) throw error
}

export async function startFollowers(store, tenants, random, despiteOutages) {
  const consume = (...args) => despiteOutages(() => store.consume(...args))

  /** Decides otherwise each time, so a second effect of an event would show. */
  const effectOf =
    (consumer) =>
    async ({ position }, { append }) => {
      const count = 1 + random(3)
      const payload = { consumer, of: position, decision: randomUUID(), count }
      const effect = () => ({ entity: `effect:${random(50)}`, fact: 'done', payload })
      await append(Array.from({ length: count }, effect))
      if (random(20) === 0) throw new Error('fails after its append')
    }

  /** Its dead letters have personal data in their keys and errors. */
  function welcome({ position, payload }) {
    if (position % 3 === 0) throw new Error(`cannot welcome ${payload?.name}`)
  }

  /** Its messages quote a plaintext, and are saved for a retry and for a dead letter. */
  function greet({ payload }, { attempt }) {
    throw new (attempt === 1 ? Error : PermanentError)(`cannot greet ${payload?.email}`)
  }

  /** Leaves thousands of keys waiting or parked, which must hold up no others. */
  function refuse(event, delivery) {
    const { fate } = event.payload
    if (fate === 'declined') throw new PermanentError('declined')
    if (fate === 'deferred') throw new RetryLater(30 * 86_400_000)
    return effectOf('refusing')(event, delivery)
  }

  const projections = [
    store.project(samples, SAMPLES),
    store.project(people, PEOPLE),
    store.project(typed, {}, { partial: true }),
  ]
  // Rules wait only for projections that they know.
  await despiteOutages(() => projections[0].upTo())
  const consumers = [
    await consume('single', ASKED, effectOf('single'), PATIENT),
    await consume('distributed', ASKED, effectOf('distributed'), {
      ...PATIENT,
      distribute: true,
      leaseMs: 2000,
    }),
  ]
  await despiteOutages(() =>
    store.retention.set({
      name: 'lapsing',
      match: { fact: 'lapsing' },
      maxAgeMs: 500,
      legalDeadline: true,
    }),
  )
  consumers.push(
    await consume('timed', SET, effectOf('timed'), { ...PATIENT, ...DUE }),
    await consume('timed workers', SET, effectOf('timed workers'), {
      ...PATIENT,
      ...DUE,
      distribute: true,
      leaseMs: 2000,
    }),
    await consume('lapsing', { fact: 'lapsing' }, effectOf('lapsing'), { ...PATIENT, ...DUE }),
  )
  const greeters = []
  for (const [nth, name] of GREETERS.entries()) {
    const options = { ...PATIENT, ...(nth > 0 && { distribute: true, leaseMs: 2000 }) }
    greeters.push(await consume(name, { fact: 'joined' }, greet, options))
  }
  const refusing = await consume('refusing', SET, refuse, PATIENT)
  const failing = await consume('welcome', { fact: 'registered' }, welcome, {
    ...PATIENT,
    attempts: 1,
  })
  await despiteOutages(() =>
    store.consumers.create('pulled', ASKED, {
      from: 'start',
      leaseMs: 1000,
      attempts: 1000,
      retryDelayMs: [1, 20],
    }),
  )
  const running = [
    follow(store.subscribe({}, { partial: true }), () => {}),
    ...Object.entries(tenants).map(([name, tenant]) =>
      follow(tenant.subscribe({}, { partial: true }), ({ entity }) =>
        assert.equal(tenantOf(entity), name),
      ),
    ),
    ...[...projections, ...consumers, ...greeters, failing, refusing].map(({ stopped }) => stopped),
  ]

  /** Handles some events as a worker in another language would. Returns their number. */
  async function pull() {
    const leases = await store.consumers.receive('pulled', { limit: 50 })
    for (const { event } of leases) {
      const payload = { consumer: 'pulled', of: event.position }
      await store.append({ entity: 'effect:pulled', fact: 'done', payload, id: event.id })
    }
    const done = leases.map(({ event }) => event.position)
    if (done.length > 0) await store.consumers.settle('pulled', { done }).catch(unlessFailingOver)
    return done.length
  }

  return {
    samples: projections[0],
    stopped: Promise.all(running),
    pull,
    /** Resolves with a description of the jobs that remain, or with undefined if all are done. */
    async catchUp(tracked) {
      const statusOf = (name) => tracked(`the status of ${name}`, store.consumers.get(name))
      const count = (filter) =>
        tracked(`counting ${JSON.stringify(filter)}`, store.query(filter).count())
      const all = [...consumers, ...projections]
      await Promise.all(all.map((one, nth) => tracked(`follower ${nth}`, one.upTo())))
      const members = await count({ fact: 'joined' })
      for (const name of GREETERS) {
        const status = await statusOf(name)
        if (status.parked < members) return `${members} members for ${JSON.stringify(status)}`
      }
      const status = await statusOf('refusing')
      const newest = await tracked(
        'the newest timer',
        store.query(SET, { backwards: true }).first(),
      )
      const deferred = await count({ ...SET, payload: { fate: 'deferred' } })
      if (status.unfinished > deferred || status.position < (newest?.position ?? -1))
        return `${deferred} deferred timers up to ${newest?.position} for ${JSON.stringify(status)}`
      const handled = await tracked('pull', pull())
      const pulled = await statusOf('pulled')
      return handled > 0 || pulled.unfinished > 0 ? JSON.stringify(pulled) : undefined
    },
  }
}
