// The machine is lost again and again, while a proxy stalls and cuts the connections to a real S3 server.
// @module-tag slow
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import pg from 'pg'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { randomNumbers } from '../../benchmark/workload.js'
import { Store } from '../../index.js'
import { hasPostgres, startPostgres } from '../helpers/journal-servers.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { warningsOf } from '../helpers/warnings.js'
import { expireLease, failsAs } from './buckets.js'
import { hasSeaweed, startSeaweed } from './seaweed.js'

const PROGRAM = fileURLToPath(new URL('machine.mjs', import.meta.url))
const BILLING = fileURLToPath(new URL('billing.mjs', import.meta.url))
const EVENT = { entity: 'e', fact: 'f' }

describe.skipIf(!hasSeaweed)('a store with an S3 bucket (needs weed)', () => {
  let s3: Awaited<ReturnType<typeof startSeaweed>>
  beforeAll(async () => {
    s3 = await startSeaweed()
    return s3.stop
  }, 90_000)

  async function loseMachines(kills: number, expires: boolean): Promise<void> {
    const [below, prefix] = [randomNumbers(SEED), `kills-${kills}-${expires}`]
    const relay = await relayTo(s3.port)
    const confirmed = { ids: [] as string[], value: 0 }
    for (let life = 0; life <= kills; life++) {
      const directory = temporaryFolder()
      const child = spawn(
        process.execPath,
        [PROGRAM, directory, s3.url({ prefix, endpoint: relay.url })],
        {
          env: { ...process.env, ...s3.env },
          stdio: ['ignore', 'pipe', 'inherit'],
        },
      )
      onTestFinished(() => void child.kill('SIGKILL'))
      const exited = once(child, 'exit')
      const trouble = (async () => {
        while (child.exitCode === null && child.signalCode === null) {
          await setTimeout(below(400))
          if (below(2) === 0) relay.reset()
          else relay.partition(below(2) === 0 ? 'up' : 'down')
          await setTimeout(below(100))
          relay.heal()
        }
      })()
      let left = 1 + below(6)
      for await (const line of createInterface(child.stdout)) {
        const { found, id, value = 0 } = JSON.parse(line)
        if (found === undefined) confirmed.ids.push(id)
        else expect(found).toEqual(expect.arrayContaining(confirmed.ids))
        expect(value).toBeGreaterThanOrEqual(confirmed.value)
        if (found === undefined) confirmed.value = value
        if (left-- === 0) void setTimeout(below(200)).then(() => child.kill('SIGKILL'))
      }
      expect((await exited)[1]).toBe('SIGKILL')
      await trouble
      rmSync(directory, { recursive: true })
      if (expires) await expireLease(s3, prefix)
    }
  }

  test(
    'has every write before the last upload() on the next machine',
    { timeout: 240_000 * SCALE },
    () => loseMachines(5 * SCALE, true),
  )

  test.runIf(SCALE > 1)(
    'is taken over when the lease of a lost machine expires',
    { timeout: 300_000 },
    () => loseMachines(1, false),
  )

  test.runIf(hasPostgres)(
    "charges each invoice once with durability: 'bucket'",
    { timeout: 240_000 * SCALE },
    async () => {
      const [below, postgres, url] = [
        randomNumbers(SEED),
        await startPostgres(),
        s3.url({ prefix: 'billing' }),
      ]
      onTestFinished(() => postgres.stop())
      const [acknowledged, charges] = [[] as string[], new Map<string, string>()]
      let directory = ''
      for (let losses = 4 * SCALE; losses >= 0; losses--) {
        directory = temporaryFolder()
        const words = [BILLING, directory, url, postgres.connectionString, losses > 0 ? '8' : '0']
        const child = spawn(process.execPath, words, {
          env: { ...process.env, ...s3.env },
          stdio: ['ignore', 'pipe', 'inherit'],
        })
        onTestFinished(() => void child.kill('SIGKILL'))
        const [exited, enough] = [once(child, 'exit'), acknowledged.length + 30 + below(100)]
        for await (const line of createInterface(child.stdout)) {
          const message = JSON.parse(line)
          if (message.charged) charges.set(message.key, message.charged)
          else if (acknowledged.push(message.acknowledged) === enough)
            void setTimeout(below(50)).then(() => child.kill('SIGKILL'))
        }
        expect(await exited).toEqual(losses > 0 ? [null, 'SIGKILL'] : [0, null])
        await expireLease(s3, 'billing')
      }
      const store = await openStore(directory, { readOnly: true })
      const invoices = (await store.query({ fact: 'issued' }).toArray())
        .map(({ entity }) => entity)
        .sort()
      const pool = new pg.Pool({ connectionString: postgres.connectionString })
      const { rows } = await pool.query('SELECT name FROM invoices').finally(() => pool.end())
      expect(acknowledged.filter((one) => !invoices.includes(one))).toEqual([])
      expect(new Set(invoices).size).toBe(invoices.length)
      expect([...charges.values()].sort()).toEqual(invoices)
      expect(rows.map(({ name }) => name).sort()).toEqual(invoices)
    },
  )

  test('reports wrong credentials and forbidden writes without a secret, and restores with read access', async () => {
    const [url, folder] = [s3.url(), temporaryFolder()]
    const first = await Store.open(folder, { bucket: { url, credentials: s3.credentials } })
    await first.append(EVENT)
    await first.close()
    const wrong = { ...s3.credentials, secretAccessKey: 'not-the-secret' }
    for (const credentials of [wrong, s3.readOnly]) {
      const messages = await warningsOf('BUCKET_FAILING', async () => {
        await using store = await Store.open(folder, { bucket: { url, credentials } })
        await store.append(EVENT)
        await failsAs('refused', () => store.upload())
        const problems = await store.problems()
        expect(problems).toMatchObject([{ code: 'BUCKET_FAILING' }])
        expect(JSON.stringify(problems)).not.toContain(credentials.secretAccessKey)
      })
      expect(messages).not.toEqual([])
      expect(messages.join()).not.toContain(credentials.secretAccessKey)
    }
    const copy = temporaryFolder()
    await Store.restore({ url, credentials: s3.readOnly }, copy)
    expect(await (await openStore(copy)).head()).toBe(0)
  })
})
