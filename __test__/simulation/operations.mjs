// The operations that change a lane. To add a feature, add a row here, and what it stores to `observe()` in model.mjs.
//
//   draw(state, lane)       chooses the arguments, or returns nothing if the operation does not apply now
//   run(args, lane, state)  makes the call. It must be safe to repeat, because a process that was killed starts it again
//   apply(state, args, outcome)  returns the model's next state
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { uuidFrom } from '../../dist/index.js'
import { balance, bookings, erasureRecord, mails, plaintext, secret } from './domain.mjs'
import { describe, ofFact, withEvents, withoutErased, withRules } from './model.mjs'
import { checkedErase } from './plaintext.mjs'

const ROUTES = ['store', 'tenant', 'http', 'import', 'blocking']

const idOf = (lane, nth = 0) => uuidFrom(`${lane.name} ${lane.step} ${nth}`)
const secretOf = (lane, part) => secret(lane.name, lane.step, part)
const without = (object, key) =>
  Object.fromEntries(Object.entries(object).filter(([name]) => name !== key))

/** Returns the first event of a person who has not been deleted. */
const anyPerson = (state, lane, isFit = () => true) =>
  lane.pick(ofFact(state.events, 'registered').filter(isFit))

/** Returns a subject that is not erased. A lane erases its subjects in the order of their numbers. */
const anySubject = (state, lane) => `${lane.name}/subject:${state.erased.length + lane.random(3)}`

/** JSON whose long numbers have all their digits. */
const jsonOf = (value) => JSON.stringify(value).replaceAll(/(?<="number":)"(\d+)"/g, '$1')

async function append(lane, route, events) {
  const withIds = events.map((event, nth) => ({ ...event, id: idOf(lane, nth) }))
  if (route === 'http')
    return void (await lane.post('/events', jsonOf(events), { 'idempotency-key': idOf(lane) }))
  const asBytes = withIds.map((event) =>
    event.encrypt
      ? event
      : { ...event, payload: Buffer.from(jsonOf(event.payload)), contentType: 'application/json' },
  )
  if (route === 'import') await lane.store.import(asBytes)
  else if (route === 'blocking' && lane.canBlock) await blocking(lane.store, asBytes)
  else await lane[route === 'tenant' ? route : 'store'].append(asBytes)
}

/** `appendSync()` cannot overtake an append that waits for the vault. */
async function blocking(store, events) {
  try {
    store.appendSync(events)
  } catch (error) {
    if (!/vault|data key/.test(error.message)) throw error
    await store.append(events)
  }
}

/** Makes a deletion or redaction that `undelete` can revert. Its appended event makes a repetition return the first result. */
async function hide(lane, how, match, options) {
  const append = { entity: `${lane.name}/removals`, fact: 'removed', id: idOf(lane) }
  const { id, events } = await lane.store[how](match, { ...options, append })
  return { id, events }
}

function hidden(state, { entity, lane }, outcome, events) {
  const removal = outcome ? [{ entity: `${lane}/removals`, fact: 'removed' }] : []
  const before = withEvents({ ...state, undo: undefined }, ...removal)
  const after = withEvents({ ...state, events }, ...removal)
  // The secrets of this member do not count as stored.
  const undo = outcome && { ...outcome, entity, before }
  // A running compaction may remove a snapshot before it makes the deletion final, and the model cannot tell whether it has.
  if (entity in state.snapshots)
    return { ...after, snapshots: without(state.snapshots, entity), undo: undefined }
  return { ...after, undo }
}

export const OPERATIONS = {
  register: {
    weight: 6,
    draw: (_, lane) => ({
      route: lane.pick(ROUTES),
      event: {
        entity: `${lane.name}/person:${secretOf(lane, 'entity')}`,
        fact: 'registered',
        scope: `town:${secretOf(lane, 'scope')}`,
        tags: [`email:${secretOf(lane, 'tag')}`],
        // Neighbours differ only in digits that a double does not have.
        payload: {
          number: `${1420000000000000000n + BigInt(lane.step)}`,
          name: secretOf(lane, 'name'),
        },
        metadata: { correlationId: idOf(lane) },
      },
    }),
    run: ({ route, event }, lane) => append(lane, route, [event]),
    apply: (state, { event }) =>
      withEvents(state, { ...event, payload: { ...event.payload, plan: 'free' } }),
  },

  encrypt: {
    weight: 3,
    draw(state, lane) {
      const person = anyPerson(state, lane)
      if (person === undefined) return undefined
      const subject = anySubject(state, lane)
      const payload = { floor: lane.step, address: plaintext(lane.name, lane.step) }
      const route = lane.pick(['store', 'tenant', 'import'])
      return { route, subject, event: { entity: person.entity, fact: 'moved', payload } }
    },
    async run({ route, subject, event }, lane) {
      const events = [{ ...event, encrypt: { subject, except: ['floor'] } }]
      try {
        await append(lane, route, events)
      } catch (error) {
        // A limited token cannot be the first to hide a fact's fields from filters.
        if (route !== 'tenant' || error.argument !== 'events.encrypt') throw error
        await append(lane, 'store', events)
      }
    },
    apply: (state, { subject, event }) => withEvents(state, { ...event, subject }),
  },

  /** Its fact is declared as personal. A lane has few addresses, so that a search finds several events. */
  bill: {
    weight: 6,
    draw(state, lane) {
      const { entity } = anyPerson(state, lane) ?? {}
      const payload = { floor: lane.step, address: plaintext(lane.name, lane.random(3)) }
      const metadata = { customer: anySubject(state, lane) }
      const route = lane.pick(['store', 'tenant', 'import'])
      return entity && { route, event: { entity, fact: 'billed', payload, metadata } }
    },
    run: ({ route, event }, lane) => append(lane, route, [event]),
    apply: (state, { event }) => withEvents(state, { ...event, subject: event.metadata.customer }),
  },

  erase: {
    weight: 1,
    draw(state, lane) {
      const subject = `${lane.name}/subject:${state.erased.length}`
      const isRecorded = lane.random(3) > 0
      return { subject, ...(isRecorded && { append: erasureRecord(subject, { subject }) }) }
    },
    run: async ({ subject, append }, lane) =>
      void (await checkedErase(lane.store, subject, { append, allowUnknown: true })),
    apply: (state, { subject, append = [] }) =>
      withEvents(
        { ...state, erased: [...state.erased, subject] },
        ...[append].flat().map((event) => ({ ...event, tags: ['$subject-erased'] })),
      ),
  },

  decideOverQuery: {
    weight: 4,
    draw(state, lane) {
      const { entity, tags, metadata } = anyPerson(state, lane, ({ tags }) => tags.length > 0) ?? {}
      if (entity === undefined) return undefined
      const before = state.events.filter((event) => event.tags.includes(tags[0])).length
      const event = { entity, fact: 'mailed', tags, payload: { before }, metadata }
      return { route: lane.pick(['store', 'tenant']), event }
    },
    async run({ route, event }, lane) {
      const decide = (before) => ({ ...event, payload: { before } })
      const query = [{ tags: { all: event.tags } }]
      const { state } = await lane[route].execute(mails, query, decide, { id: idOf(lane) })
      assert.equal(state, event.payload.before + 1)
    },
    apply: (state, { event }) => withEvents(state, event),
  },

  deposit: {
    weight: 4,
    draw(state, lane) {
      const before = ofFact(state.events, 'deposited').reduce(balance.apply, 0)
      const payload = { before, cents: 1 + lane.random(1000) }
      return { entity: `${lane.name}/account`, fact: 'deposited', payload }
    },
    async run({ entity, fact, payload: { before, cents } }, lane) {
      const decide = (before) => ({ fact, payload: { before, cents } })
      const { state } = await lane.store.execute(balance, entity, decide, { id: idOf(lane) })
      assert.equal(state, before + cents)
    },
    apply: (state, event) => withEvents(state, event),
  },

  book: {
    weight: 10,
    draw: (_, { hasRows, name, step, pick }) =>
      hasRows
        ? {
            call: pick(['append', 'execute']),
            event: { entity: `${name}/bookings`, fact: 'booked', payload: { step } },
          }
        : undefined,
    async run({ call, event }, lane) {
      const [{ store, name, step }, id] = [lane, idOf(lane)]
      // The table has no key, so a row that a repetition inserts again would show.
      const transaction = (sql) => sql.query('INSERT INTO bookings VALUES ($1, $2)', [name, step])
      if (call === 'append') await store.append({ ...event, id }, { transaction })
      else await store.execute(bookings, event.entity, () => event, { id, transaction })
    },
    apply: (state, { event }) => withEvents(state, event),
  },

  sample: {
    weight: 4,
    draw: (_, lane) => ({
      // An import is not one atomic call.
      route: lane.pick(['store', 'tenant', 'http']),
      events: ['first', 'second', 'third'].slice(lane.random(3)).map((part) => ({
        entity: `${lane.name}/meter`,
        fact: 'sampled',
        payload: { place: secretOf(lane, part) },
      })),
    }),
    run: ({ route, events }, lane) => append(lane, route, events),
    apply: (state, { events }) => withEvents(state, ...events),
  },

  setRule: {
    weight: 3,
    draw: (_, lane) => ({
      fact: lane.pick(['sampled', 'deposited']),
      maxCount: 1 + lane.random(4),
    }),
    run: ({ fact, maxCount }, { name, store }) =>
      store.retention.set({
        name: `${name}/${fact}`,
        maxCount,
        ...(fact === 'sampled'
          ? { match: { entity: `${name}/meter`, fact } }
          : { match: { entity: `${name}/account` }, behindSnapshot: 'balance' }),
      }),
    apply: (state, { fact, maxCount }) => withRules(state, { ...state.rules, [fact]: maxCount }),
  },

  deleteRule: {
    weight: 1,
    draw: (_, lane) => ({ fact: lane.pick(['sampled', 'deposited']) }),
    run: async ({ fact }, lane) => void (await lane.store.retention.delete(`${lane.name}/${fact}`)),
    apply: (state, { fact }) => withRules(state, without(state.rules, fact)),
  },

  setValue: {
    weight: 3,
    draw: (_, lane) => ({
      key: `value:${lane.random(3)}`,
      value: lane.random(4) === 0 ? undefined : secretOf(lane, 'value'),
    }),
    run: ({ key, value }, lane) => lane.store.meta.set(`${lane.name}/${key}`, value),
    apply: (state, { key, value }) => ({
      ...state,
      meta: value === undefined ? without(state.meta, key) : { ...state.meta, [key]: value },
    }),
  },

  saveSnapshot: {
    weight: 2,
    draw(state, lane) {
      const { entity } = anyPerson(state, lane) ?? {}
      return entity && { entity, saved: secretOf(lane, 'snapshot') }
    },
    run: ({ entity, saved }, lane) =>
      lane.store.snapshots.save(entity, { name: 'manual', version: 0, state: saved }),
    apply: (state, { entity, saved }) => ({
      ...state,
      snapshots: { ...state.snapshots, [entity]: saved },
    }),
  },

  deleteSnapshot: {
    weight: 1,
    draw(state, lane) {
      const entity = lane.pick(Object.keys(state.snapshots))
      return entity && { entity }
    },
    run: async ({ entity }, lane) => void (await lane.store.snapshots.delete(entity)),
    apply: (state, { entity }) => ({ ...state, snapshots: without(state.snapshots, entity) }),
  },

  declareIndex: {
    weight: 1,
    draw: (_, lane) => ({ on: lane.pick(['payload.number', 'payload.name', 'id', undefined]) }),
    async run({ on }, { name, store }) {
      if (on === undefined) await store.indexes.delete(`${name}/index`)
      else await store.indexes.create({ name: `${name}/index`, on })
    },
    apply: (state, { on }) => ({ ...state, indexes: on === undefined ? {} : { index: on } }),
  },

  delete: {
    weight: 3,
    draw(state, lane) {
      const { entity } = anyPerson(state, lane) ?? {}
      return entity && { entity, lane: lane.name, isArchived: lane.random(4) === 0 }
    },
    run: ({ entity, isArchived }, lane) =>
      hide(lane, 'delete', entity, isArchived && { archive: join(lane.scratch, randomUUID()) }),
    apply: (state, args, outcome) =>
      hidden(
        state,
        args,
        outcome,
        state.events.filter(({ entity }) => entity !== args.entity),
      ),
  },

  deleteByNumber: {
    weight: 1,
    draw(state, lane) {
      const isAlone = ({ entity, payload }) => payload !== undefined && state.versions[entity] === 1
      const { entity, payload } = anyPerson(state, lane, isAlone) ?? {}
      return entity && { entity, number: payload.number }
    },
    async run({ number }, lane) {
      const match = { entity: { prefix: `${lane.name}/` }, fact: 'registered', payload: { number } }
      await lane.post('/deletions', jsonOf({ match }), lane.asAdmin)
    },
    apply: (state, args) =>
      hidden(
        state,
        args,
        undefined,
        state.events.filter(({ entity }) => entity !== args.entity),
      ),
  },

  redact: {
    weight: 2,
    draw(state, lane) {
      const { entity, tags } = anyPerson(state, lane, isWhole) ?? {}
      const options = [{}, { members: ['name', '$encrypted'] }, { tags }]
      // The store refuses to take an encrypted event out of the blind index.
      if (!ofFact(state.events, 'billed').some((event) => event.entity === entity))
        options.push({ tags: true })
      return entity && { entity, lane: lane.name, options: lane.pick(options) }
    },
    run: ({ entity, options }, lane) => hide(lane, 'redact', entity, options),
    apply(state, args, outcome) {
      const redact = (event) =>
        event.entity === args.entity ? redacted(event, args.options) : event
      return hidden(state, args, outcome, state.events.map(redact))
    },
  },

  undelete: {
    // It applies only directly after a deletion or redaction.
    weight: 15,
    draw: ({ undo }) => undo && { id: undo.id, entity: undo.entity },
    /** Its outcome lists the versions that are not back. A running or interrupted compaction may have purged only some. */
    async run({ id, entity }, { store }, { undo, erased }) {
      const restored = await store.undelete(id).catch((error) => {
        // Either a compaction has made it final, or this is a repetition.
        if (error.code !== 'ERR_INVALID_ARGUMENT') throw error
      })
      if (restored?.events === undo.events) return { purged: [] }
      const found = (await store.stream(entity).toArray()).map(describe)
      const purged = withoutErased(undo.before.events, erased)
        .filter((event) => event.entity === entity)
        .filter((event) => !found.some((one) => isDeepStrictEqual(one, event)))
      return { purged: purged.map(({ version }) => version) }
    },
    apply({ events: hidden, undo: { before } }, { entity }, { purged }) {
      const isPurged = (event) => event.entity === entity && purged.includes(event.version)
      const events = before.events.flatMap((event) =>
        isPurged(event)
          ? hidden.filter((one) => one.entity === entity && one.version === event.version)
          : [event],
      )
      return { ...before, events }
    },
  },
}

const isWhole = ({ payload, tags }) => payload?.name !== undefined && tags.length > 0

function redacted(event, { members, tags }) {
  if (tags) return { ...event, tags: [] }
  const payload = members && event.payload && without(without(event.payload, 'name'), 'address')
  return { ...event, payload, metadata: members && event.metadata, subject: undefined }
}
