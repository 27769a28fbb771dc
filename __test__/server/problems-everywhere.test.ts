// A problem that one thread, process or node has found is listed by all, and appears once in each program's log.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, PermanentError, type Problem, type Store } from '../../index.js'
import { Conditions } from '../../src/core/health/conditions.js'
import { projectInto } from '../../src/sql/index.js'
import { contextOf } from '../../src/store.js'
import { clusterOf, gate, hold, nodeOf, twoNodes } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { overwrite } from '../helpers/damage.js'
import { memoryVault, secretOf } from '../helpers/encryption.js'
import { rejected } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, nextWarning, OUTAGE_WARNINGS, warningsOf } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { memoryDatabase } from '../sql/databases.js'
import { bearer, PLACED, served } from './servers.js'
import { limitedAccess } from './signing.js'

const LONG = { timeout: 20_000 }
const listed = async (store: Store) =>
  (await store.problems()).map(({ code, name }) => [code, name].join(' ').trim())
const polled = (store: Store) => expect.poll(() => listed(store), LONG)
const conditionsOf = (store: Store) => contextOf(store, 'problems').session.health.conditions

async function stoppedProjection(store: Store) {
  const apply = () => expect.fail('a secret')
  const projection = store.project({ name: 'total', revision: 1, initial: () => 0, apply })
  await expect(projection.stopped).rejects.toThrow()
  return projection
}

async function addDeadLetter(store: Store) {
  const failing = () => Promise.reject(new PermanentError('no such address'))
  await store.consume('mailer', { fact: PLACED.fact }, failing, { from: 'start', onParked() {} })
  await store.append(PLACED)
}

describe.each([false, true])('with a server (shared: %s)', (shared) => {
  test.each(['program', 'client'])("the %s's projection is listed everywhere", async (who) => {
    const folder = temporaryFolder()
    const store = await openStore(folder, { shared })
    await store.append(PLACED)
    const server = await served({ store })
    const [client, other] = [await connected(server.url), await connected(server.url)]
    const owner = who === 'program' ? store : client
    const projection = await stoppedProjection(owner)
    const problems = await owner.problems()
    expect(problems).toMatchObject([{ code: 'PROJECTION_STOPPED', name: 'total' }])
    expect(JSON.stringify(problems)).not.toContain('a secret')
    for (const one of [store, client, other])
      await expect.poll(() => one.problems(), LONG).toEqual(problems)
    expect((await server.call('/problems')).json).toEqual(problems)
    expect(await server.metric('problems')).toBe(1)
    expect(JSON.parse((await tetralog(['info', server.url])).stdout).problems).toEqual(problems)
    await projection.close()
    expect(await listed(owner)).toEqual([])
    for (const one of [store, client, other]) await polled(one).toEqual([])
  })
})

test("a client's problem outlasts a reconnection, and ends with the client", async () => {
  const store = await memoryStore()
  await store.append(PLACED)
  const relay = await relayTo((await served({ store })).port)
  const client = await connected(relay.url)
  await stoppedProjection(client)
  await polled(store).toEqual(['PROJECTION_STOPPED total'])
  relay.reset()
  await client.append(PLACED)
  await polled(store).toEqual(['PROJECTION_STOPPED total'])
  await client.close()
  await polled(store).toEqual([])
})

test('the problem of a token that may only read is listed in the server’s words', async () => {
  const store = await memoryStore()
  await store.append(PLACED)
  const [tokens, token] = [join(temporaryFolder(), 'tokens'), 'r'.repeat(40)]
  writeFileSync(tokens, `read ${token} reports\n`, { mode: 0o600 })
  const reader = await connected((await store.serve({ port: 0, tokens })).url, { token })
  const projection = await stoppedProjection(reader)
  await polled(reader).toEqual(['PROJECTION_STOPPED total', 'UNKNOWN clients'])
  const problems = await store.problems()
  const message = expect.stringMatching(/1 client .*\(PROJECTION_STOPPED\), connected from [\d.:]+/)
  expect(problems).toEqual([{ code: 'UNKNOWN', name: 'clients', message }])
  expect(JSON.stringify(problems)).not.toContain('total')
  await projection.close()
  await polled(store).toEqual([])
})

test('limited tokens share one entry, which has none of their text', async () => {
  const store = await memoryStore()
  const { jwt, token } = limitedAccess('order:1')
  const { url } = await served({ store, jwt })
  const clients = [await connected(url, { token }), await connected(url, { token })]
  for (const client of clients)
    for (let nth = 0; nth < 100; nth++) {
      const code = nth === 0 ? 'DAMAGED' : 'OWN_TEXT'
      conditionsOf(client).raise(nth, { code, name: 'own', message: 'own text' } as never, 1e6)
    }
  const message = expect.stringContaining('2 clients')
  await expect
    .poll(() => store.problems(), LONG)
    .toEqual([{ code: 'UNKNOWN', name: 'clients', message }])
  expect(JSON.stringify(await store.problems())).not.toMatch(/\bown|DAMAGED/i)
  for (const client of clients) await client.close()
  await polled(store).toEqual([])
})

test('a limited token hears of no problem', async () => {
  shrinkTimeouts({ problemCheck: 10 })
  allowWarnings('TASK_FAILING')
  const store = await memoryStore()
  await store.append(PLACED)
  conditionsOf(store).raise('test', { code: 'TASK_FAILING', message: 'It fails.' })
  const { jwt, token } = limitedAccess('order:1')
  const server = await served({ store, jwt })
  const client = await connected(server.url, { token })
  await expect(
    client.project({ initial: () => 0, apply: () => expect.fail() }).stopped,
  ).rejects.toThrow()
  expect(await listed(client)).toEqual(['PROJECTION_STOPPED'])
  await polled(store).toEqual(['TASK_FAILING', 'UNKNOWN clients'])
  expect(conditionsOf(client).known()).toHaveLength(1)
  expect((await server.call('/problems', { headers: bearer(token) })).json).toEqual([])
})

test('a shared store refuses writes once one of its readers has found damage', async () => {
  const folder = temporaryFolder()
  const [one, other] = [
    await openStore(folder, { shared: true }),
    await openStore(folder, { shared: true }),
  ]
  await one.append({ ...PLACED, payload: 'a payload to be destroyed' })
  await one.append(PLACED)
  expect(await other.all().toArray()).toHaveLength(2)
  overwrite(folder, 'a payload to be destroyed')
  await rejected(() => other.all().toArray(), 'ERR_CORRUPT')
  await rejected(() => other.append(PLACED), 'ERR_READ_ONLY')
  const problems = await other.problems()
  expect(problems).toMatchObject([{ message: expect.stringContaining('refuses writes') }])
  expect(await one.problems()).toEqual(problems)
  await rejected(() => one.append(PLACED), 'ERR_READ_ONLY')
})

test.each([false, true])('a hung handler is listed (distribute: %s)', async (distribute) => {
  shrinkTimeouts({ hungHandler: 60 })
  const store = await memoryStore()
  const client = await connected((await served({ store })).url)
  await store.append([PLACED, { ...PLACED, entity: 'order:2' }])
  const gates = [gate(), gate()]
  const options = { from: 'start', concurrency: 2, distribute } as const
  await client.consume('mails', {}, ({ position }) => gates[position]?.promise, options)
  for (const [position, { resolve }] of gates.entries()) {
    const message = expect.stringContaining(`at position ${position},`)
    await expect
      .poll(() => store.problems(), LONG)
      .toEqual([{ code: 'CONSUMER_FAILING', name: 'mails', message }])
    resolve()
  }
  await polled(store).toEqual([])
})

test('a SQL projection whose apply hangs is listed', async () => {
  shrinkTimeouts({ longWait: 50 })
  const [store, { promise, resolve }] = [await memoryStore(), gate()]
  const options = { name: 'orders', remove: 'never', reset() {}, apply: () => promise } as const
  const orders = await projectInto(store, memoryDatabase(), options)
  await store.append(PLACED)
  await polled(store).toEqual([`PROJECTION_FAILING ${orders.consumer}`])
  resolve()
  await polled(store).toEqual([])
})

test('a process that has missed a rotation of the master key is listed by all', async () => {
  shrinkTimeouts({ problemCheck: 20 })
  const [old, current, vault] = [generateKey(), generateKey(), await memoryVault()]
  const { url } = await served()
  const late = await connected(url, { encryption: { keys: old, vault } })
  await late.append(secretOf('ada'))
  const rotated = await connected(url, { encryption: { keys: `${current}\n${old}`, vault } })
  expect(await rotated.problems()).toEqual([])
  await rotated.rewrap()
  const message = expect.stringContaining('lacks the current master key')
  for (const store of [rotated, late])
    await expect.poll(() => store.problems(), LONG).toEqual([{ code: 'VAULT_FAILING', message }])
  await late.close()
  await polled(rotated).toEqual([])
})

describe('among nodes', { tags: 'slow' }, () => {
  test("another node's consumer and projection are listed, without their errors", async () => {
    shrinkTimeouts({ problemCheck: 100 })
    const { a, b } = await twoNodes()
    await a.store.append(Array.from({ length: 50 }, (_, n) => ({ ...PLACED, entity: `e:${n}` })))
    let isDown = true
    const send = () => (isDown ? Promise.reject(new Error('a secret')) : undefined)
    const options = { from: 'start', onRetry() {}, retryDelayMs: [5, 20], attempts: 1e6 } as const
    await a.store.consume('mails', {}, send, options)
    await polled(b.store).toEqual(['CONSUMER_PAUSED mails'])
    const projection = await stoppedProjection(a.store)
    await polled(b.store).toEqual(['CONSUMER_PAUSED mails', 'PROJECTION_STOPPED total'])
    expect(JSON.stringify(await b.store.problems())).not.toContain('a secret')
    isDown = false
    await projection.close()
    await polled(b.store).toEqual([])
  })

  test('a silent node is unknown until it reports, and a closed one is no problem', async () => {
    allowWarnings(...OUTAGE_WARNINGS)
    shrinkTimeouts({ report: 1500 })
    const { a, b } = await twoNodes()
    const node = (await a.store.stats()).cluster?.node
    a.way.isCut = true
    await polled(b.store).toEqual([`UNKNOWN node ${node}`])
    a.way.isCut = false
    await polled(b.store).toEqual([])
    await a.store.close()
    await b.store.sync()
    expect(await listed(b.store)).toEqual([])
  })

  test('an incomplete erasure is listed once on each node', async () => {
    shrinkTimeouts({ problemCheck: 20 })
    const { a, b } = await twoNodes({
      encryption: { keys: generateKey(), vault: await memoryVault() },
    })
    await a.store.erase('typo')
    await vi.waitUntil(() => conditionsOf(a.store).list().length > 0, LONG)
    await clusterOf(a.store).report()
    await clusterOf(a.store).report()
    await b.store.sync()
    for (const { store } of [a, b]) expect(await listed(store)).toEqual(['ERASURE_INCOMPLETE'])
  })

  test('a roll call finds a silent node long before its next report is due', async () => {
    allowWarnings(...OUTAGE_WARNINGS)
    shrinkTimeouts({ report: 600_000, nodeAway: 600_000, nodeQuiet: 1, rollCall: 1000 })
    const { journal, a, b } = await twoNodes()
    const c = await nodeOf(journal)
    await vi.waitUntil(async () => (await b.store.stats()).cluster?.nodes.length === 3, LONG)
    const node = (await a.store.stats()).cluster?.node
    const release = hold(a.way)
    await polled(b.store).toEqual([`UNKNOWN node ${node}`])
    await polled(c.store).toEqual([`UNKNOWN node ${node}`])
    release()
    for (const { store } of [b, c]) await polled(store).toEqual([])
  })

  test('only a call writes a roll call, and it waits for a slow answer', async () => {
    const never = { report: 600_000, nodeAway: 600_000, rollCall: 600_000 }
    shrinkTimeouts({ ...never, nodeQuiet: 1, problemCheck: 20 })
    const { a, b } = await twoNodes()
    await vi.waitUntil(async () => (await b.store.stats()).cluster?.nodes.length === 2, LONG)
    const calls = vi.spyOn(clusterOf(a.store).members, 'noteRollCall')
    const checks = vi.spyOn(clusterOf(b.store), 'problems')
    await vi.waitUntil(() => checks.mock.calls.length > 5, LONG)
    expect(calls).not.toHaveBeenCalled()
    const release = hold(a.way, ['put'])
    const ended = vi.fn()
    const list = listed(b.store).finally(ended)
    await vi.waitUntil(() => calls.mock.calls.length > 0, LONG)
    expect(ended).not.toHaveBeenCalled()
    release()
    expect(await list).toEqual([])
    expect(calls).toHaveBeenCalledOnce()
  })

  test('a journal that refuses writes stays listed although reads succeed', async () => {
    allowWarnings(...OUTAGE_WARNINGS)
    const { a } = await twoNodes({ journalTimeoutMs: 200 })
    const put = vi.spyOn(a.way, 'put').mockRejectedValue(new Error('It is read-only.'))
    await expect(a.store.append(PLACED)).rejects.toMatchObject({
      code: 'ERR_JOURNAL',
      written: 'unknown',
    })
    await vi.waitUntil(async () => !(await a.store.stats()).cluster?.problem, LONG)
    expect(await listed(a.store)).toEqual(['JOURNAL_FAILING'])
    put.mockRestore()
    await polled(a.store).toEqual([])
  })
})

describe('the log of a program that never asks', () => {
  test('has a problem once, however its message changes, and then its end', async () => {
    shrinkTimeouts({ problemCheck: 10 })
    const store = await memoryStore()
    const failing = () => Promise.reject(new PermanentError('no such\naddress'))
    const mailer = await store.consume('mailer', {}, failing, { from: 'start', onParked() {} })
    const warnings = await warningsOf('DEAD_LETTERS', async () => {
      const [logged, ended] = [nextWarning('DEAD_LETTERS'), nextWarning('TETRALOG_PROBLEM_ENDED')]
      await store.append(PLACED)
      await logged
      await mailer.upTo(await store.append({ ...PLACED, entity: 'order:2' }))
      await vi.waitUntil(() => conditionsOf(store).list()[0]?.message.includes('2 dead'), LONG)
      for (const key of ['order:1', 'order:2']) await store.consumers.skip('mailer', key)
      expect(await ended).toMatch(/^DEAD_LETTERS has ended/)
    })
    expect(warnings).toEqual([expect.stringMatching(/^DEAD_LETTERS: .*consumers\.skip\(\)\.$/)])
  })

  test("has a vault's problem as that of its store, until the store has closed", async () => {
    shrinkTimeouts({ problemCheck: 10 })
    const vault = await memoryVault()
    const store = await openStore(temporaryFolder(), { encryption: { keys: generateKey(), vault } })
    await store.problems()
    const own = await warningsOf('DEAD_LETTERS', async () => {
      const logged = nextWarning('VAULT_FAILING')
      await addDeadLetter(vault)
      expect(await logged).toMatch(/In the vault: .* dead letter/)
      await vi.waitUntil(() => conditionsOf(vault).list()[0]?.isDue, LONG)
    })
    expect(own).toEqual([])
    const logged = nextWarning('DEAD_LETTERS')
    // This shortens the time for which the store's last check keeps the vault silent.
    shrinkTimeouts({ problems: 200 })
    await store.problems()
    await store.close()
    await logged
  }, 30_000)

  test('has no second line from the thread that writes a shared vault', {
    tags: 'slow',
    timeout: 60_000,
  }, async () => {
    const vault = await openStore(temporaryFolder(), { shared: true })
    const store = await openStore(temporaryFolder(), { encryption: { keys: generateKey(), vault } })
    await store.problems()
    const own = await warningsOf('DEAD_LETTERS', async () => {
      const logged = nextWarning('VAULT_FAILING')
      await addDeadLetter(vault)
      await logged
      // The thread logs a finding before it announces it.
      await vi.waitUntil(() => conditionsOf(vault).known().length > 0, LONG)
    })
    expect(own).toEqual([])
  })

  test('quotes an error of its own process on one line', async () => {
    const conditions = conditionsOf(await memoryStore())
    const problem = { code: 'TASK_FAILING', brief: 'It fails.', message: 'It fails. a\nb' } as const
    const warnings = await warningsOf('TASK_FAILING', () => conditions.raise('test', problem))
    expect(warnings).toEqual(['TASK_FAILING: It fails. a\\u000ab'])
  })

  test('does not end what a check could not look for', async () => {
    const conditions = new Conditions()
    const check = (...found: Problem[]) =>
      warningsOf('TETRALOG_PROBLEM_ENDED', () => conditions.noteFindings('store', found, 0))
    const dead = { code: 'DEAD_LETTERS', name: 'mailer', message: 'It has some.' } as const
    const unknown = { code: 'UNKNOWN', name: 'consumers', message: 'No answer.' } as const
    await check(dead)
    expect(await check(unknown)).toEqual([])
    expect(await check(dead)).toEqual([expect.stringMatching(/^UNKNOWN/)])
    expect(await check()).toEqual([expect.stringMatching(/^DEAD_LETTERS/)])
  })

  test('does not end a problem because its writer has changed', async () => {
    shrinkTimeouts({ problemCheck: 100 })
    const store = await memoryStore()
    const relay = await relayTo((await served({ store })).port)
    const client = await connected(relay.url)
    const origin = { id: '1', source: 'another', process: 'another', isDue: true }
    const dead = { code: 'DEAD_LETTERS', message: 'It has some.', scope: 'store' } as const
    conditionsOf(store).hear([{ ...dead, ...origin }])
    await vi.waitUntil(() => conditionsOf(client).known().length > 0, LONG)
    const noted = vi.spyOn(conditionsOf(client), 'noteNewWriter')
    relay.reset()
    await client.append(PLACED)
    expect(noted).toHaveBeenCalled()
    const ends = await warningsOf('TETRALOG_PROBLEM_ENDED', () => {
      conditionsOf(client).noteNewWriter()
      conditionsOf(client).hear([])
    })
    expect(ends).toEqual([])
    expect(await nextWarning('TETRALOG_PROBLEM_ENDED')).toMatch(/^DEAD_LETTERS/)
  })

  test("has another process's problem, and its end", async () => {
    shrinkTimeouts({ problemCheck: 10 })
    const store = await memoryStore()
    const client = await connected((await served({ store })).url)
    const origin = { id: '1', source: 'another', process: 'another', isDue: true }
    const warnings = await warningsOf('TASK_FAILING', async () => {
      conditionsOf(store).hear([{ code: 'TASK_FAILING', message: 'It fails.', ...origin }])
      await vi.waitUntil(() => conditionsOf(client).known().length > 0, LONG)
    })
    // The serving program and the client each have a log, and the server's thread has none.
    expect(warnings).toEqual(Array(2).fill('TASK_FAILING: It fails.'))
    const ends = await warningsOf('TETRALOG_PROBLEM_ENDED', async () => {
      conditionsOf(store).hear([])
      await vi.waitUntil(() => conditionsOf(client).known().length === 0, LONG)
    })
    expect(ends).toHaveLength(2)
  })
})
