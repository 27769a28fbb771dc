// One process of the simulation. It opens the store with everything switched on, and does all its work at once until it is
// killed or told to end. A check that fails here ends it with an error.
import { once } from 'node:events'
import { Agent, request as httpRequest } from 'node:http'
import { join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import pg from 'pg'
import { Store } from '../../dist/index.js'
import { connect } from '../../dist/src/client/index.js'
import { postgresJournal } from '../../dist/src/cluster/journals/postgres.js'
import { randomOf } from '../remote/random.mjs'
import { HOME, TENANTS, tenantOf, tokenOf } from './domain.mjs'
import { startFollowers } from './followers.mjs'
import { resumeLane } from './lanes.mjs'
import { membersOf } from './members.mjs'
import { writeNote } from './notes.mjs'
import { operatorOf } from './operator.mjs'
import { assertNoPlaintextInError } from './plaintext.mjs'
import schemas, { clear, personal } from './schemas.mjs'
import { startTable } from './table.mjs'
import { trafficOf } from './traffic.mjs'

export { heldFiles, resources } from './resources.mjs'

const SCHEMAS = fileURLToPath(new URL('./schemas.mjs', import.meta.url))

// The parent looks for plaintext in the output, and reads only this stream.
process.stdout.write = process.stderr.write.bind(process.stderr)

/** Whether an outage may have caused an error. Any other fails the simulation, as does one that quotes a plaintext. */
function isOutage(error) {
  // An append does not wait long for a cold event, and the process that fetches it may be frozen.
  const isSlowBucket = error.code === 'ERR_BUCKET' && error.reason === 'unreachable'
  if (!['ERR_JOURNAL', 'ERR_UNREACHABLE'].includes(error.code) && !isSlowBucket) return false
  assertNoPlaintextInError(error)
  return true
}

async function despiteOutages(call) {
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (!isOutage(error)) throw error
      await sleep(50)
    }
  }
}

const underWay = new Set()

/** Names the steps that have begun and not ended, for the message about a run that is stuck. */
export const stepsUnderWay = () => [...underWay].map(({ name }) => name)

function tracked(name, step) {
  const entry = { name }
  underWay.add(entry)
  return step.finally(() => underWay.delete(entry))
}

const agent = new Agent({ keepAlive: true })

async function request(url, { body, ...options }) {
  let [status, text] = []
  try {
    const [response] = await once(httpRequest(url, { ...options, agent }).end(body), 'response')
    ;[status, text] = [response.statusCode, await readText(response)]
  } catch (cause) {
    throw Object.assign(new Error('The request has failed.', { cause }), {
      code: 'ERR_UNREACHABLE',
    })
  }
  const answer = JSON.parse(text)
  if (status >= 400) throw Object.assign(new Error(answer.detail), answer)
  return answer
}

async function open(given, journal) {
  const { database: connectionString, folder } = given
  const pool = connectionString && new pg.Pool({ connectionString })
  const journalOf = (name) => postgresJournal({ ...HOME, connectionString, name, pool })
  // A store in PostgreSQL has the default vault. The tenants' clients use another node of that.
  const vault = pool
    ? await despiteOutages(() => Store.open({ journal: journalOf(`${HOME.name}/vault`) }))
    : await Store.open(given.vault, given.vaultOptions)
  // A process that is only a server has the declaration from its schemas alone.
  const encryption = {
    keys: given.masterRing,
    vault,
    vaultIsBackedUp: true,
    clear,
    ...(given.lanes.length > 0 && { personal }),
  }
  if (given.url !== undefined && folder === undefined) {
    const options = { token: given.adminToken, encryption, schemas }
    const store = await despiteOutages(() => Store.connect(given.url, options))
    return { store, encryption, url: given.url }
  }
  const integrity = { keys: given.ring, signer: given.signer }
  const options = { ...given.options, journal, integrity, encryption, schemas }
  const store = await despiteOutages(() => {
    if (!pool) return Store.open(folder, options)
    const { vault, vaultIsBackedUp, ...withDefaultVault } = encryption
    const own = { ...options, journal: journalOf(HOME.name), encryption: withDefaultVault }
    return folder === undefined ? Store.open(own) : Store.open(folder, own)
  })
  if (store.damage.length > 0) throw new Error(JSON.stringify(store.damage))
  const { tokens, jwt } = given
  // The others serve the schemas of their stores, which run in the program's thread.
  const module = given.lanes.length === 0 || given.by % 2 === 0 ? SCHEMAS : undefined
  const { url } = await store.serve({ host: '127.0.0.1', port: 0, tokens, jwt, schemas: module })
  return { store, encryption, url, pool }
}

/** Returns the function that records a note. It stands apart, so that its listener does not keep the stores in memory. */
function startNotes({ notes, by }) {
  const note = (is, fields) => writeNote(join(notes, `process-${by}`), is, { by, ...fields })
  process.on('warning', ({ code, message }) => note('warning', { code, message }))
  return note
}

/** Opens the store and starts its server. The work begins with `start()`. */
export async function simulate(given, journal) {
  const random = randomOf(given.processSeed)
  const note = startNotes(given)
  const { store, encryption, url, pool } = await open(given, journal)
  const token = (tenant) => tokenOf(tenant, given.jwtKey, random(3))
  const tenants = {}
  let followers
  let table
  let members
  let working
  let broken
  let isEnding = false
  /** Set while a kill waits for a compaction or backup. */
  let onWriting

  async function repeat(step, pauseMs, mustGoOn = () => false) {
    while (!isEnding || mustGoOn()) {
      await tracked(step.name, step()).catch((error) => {
        if (!isOutage(error)) throw error
      })
      await sleep(random(pauseMs))
    }
  }

  const lanes = []
  function runLane(name) {
    const headers = (more) => ({
      accept: 'application/json',
      authorization: `Bearer ${token(tenantOf(name))}`,
      ...more,
    })
    const lane = resumeLane(given.notes, name, given.seed, {
      ...{ store, encryption, scratch: given.scratch, samples: followers.samples },
      canBlock: given.folder !== undefined && journal === undefined && !pool,
      hasRows: pool !== undefined && !given.options.shared,
      tenant: tenants[tenantOf(name)],
      asAdmin: { authorization: `Bearer ${given.adminToken}` },
      get: (path) => request(url + path, { headers: headers() }),
      post: (path, body, more) =>
        request(url + path, { method: 'POST', body, headers: headers(more) }),
    })
    lanes.push(lane)
    return repeat(lane.next, 60, () => lane.isUnfinished)
  }

  return {
    url,

    async start() {
      const tasks = operatorOf(store, given, { random, note, onWriting: () => onWriting?.() })
      const writing = tasks.filter(({ name }) => name === 'compact' || name === 'backUp')
      // On a busy machine, waiting for chance to pick one of these could take minutes.
      const nextTask = (among = onWriting ? writing : tasks) => among[random(among.length)]
      const runTask = (task = nextTask()) => tracked(task.name, task())
      const operate = () => repeat(runTask, 700)
      // A node may have been started from an older copy.
      await despiteOutages(() => store.sync())
      if (given.lanes.length === 0) {
        working = operate()
        return
      }
      for (const name of TENANTS) {
        const options = { token: () => token(name), encryption }
        tenants[name] = await despiteOutages(() => Store.connect(url, options))
      }
      followers = await startFollowers(store, tenants, random, despiteOutages)
      const file = join(given.scratch, `table-${given.lanes[0].replaceAll(/\W/g, '')}.db`)
      table = await despiteOutages(() => startTable(store, file, random))
      const client = connect(url, { token: given.adminToken, timeoutMs: 5000 })
      const traffic = trafficOf(store, client, given, { random, note, isOutage })
      const headers = { authorization: `Bearer ${given.adminToken}` }
      members = membersOf(store, encryption.vault, given, {
        random,
        isOutage,
        post: (path, body) => request(url + path, { method: 'POST', body, headers }),
      })
      working = Promise.all([
        operate(),
        repeat(followers.pull, 400),
        repeat(table.checkTable, 1500),
        ...given.lanes.map(runLane),
        ...[...traffic, ...members.steps].map((step) => repeat(...step)),
      ])
    },

    /** Resolves when the next compaction or backup begins. */
    nextWriting: () =>
      new Promise((resolve) => {
        onWriting = resolve
      }),

    nextErasure: () => members.nextErasure(),

    /** Lets the operations under way finish, and starts no more. The followers keep running. */
    async endWork() {
      isEnding = true
      await working
    },

    async catchUp() {
      // On a busy machine, a node can lose every race for the journal until its short timeout is over.
      await tracked(
        'sync',
        despiteOutages(() => store.sync()),
      )
      const remaining = () => despiteOutages(() => followers?.catchUp(tracked))
      for (let left = await remaining(); left !== undefined;) {
        const again = sleep(100).then(remaining)
        left = await tracked(`waiting for ${left}`, again)
      }
      if (table) await tracked('the table', despiteOutages(table.checkTable))
    },

    /** Rules work in the background. What they hid after the last compaction would still be in the files. */
    async stopExpiry() {
      for (const lane of lanes) await lane.stopExpiry(despiteOutages)
    },

    /** Returns the list of the store, and that of its server if this process runs lanes. */
    async problems() {
      if (given.lanes.length === 0) return [await store.problems()]
      const headers = { authorization: `Bearer ${given.adminToken}` }
      return [await store.problems(), await (await fetch(`${url}/problems`, { headers })).json()]
    },

    async breakProjection(of) {
      broken = (of === 'tenant' ? tenants[tenantOf(given.lanes[0])] : store).project(
        { initial: () => 0, apply: () => JSON.parse('') },
        {},
        { partial: true },
      )
      await broken.stopped.catch(() => {})
    },

    closeBrokenProjection: () => broken.close(),

    /** Purges all that is deleted, and all that the older keys protect. */
    async purge() {
      await store.sync()
      await store.rewrap()
      await store.compact({ rekey: true })
    },

    async backUp(target, vaultTarget) {
      await store.backup(target)
      await encryption.vault.backup(vaultTarget)
    },

    async close() {
      for (const [name, one] of Object.entries({ ...tenants, store, vault: encryption.vault }))
        await tracked(`closing ${name}`, one.close())
      await pool?.end()
      agent.destroy()
      // This closes the idle connections of fetch(), which the parent then checks.
      await globalThis[Symbol.for('undici.globalDispatcher.2')]?.destroy()
      if (table) await tracked('the end of the table', table.stopped)
      if (followers) await tracked('the end of the followers', followers.stopped)
    },
  }
}
