// Stores whose home is a real PostgreSQL. Each test has a database and a temporary folder of its own.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { expect, onTestFinished, vi } from 'vitest'
import { type Personal, Store, type StoreOptions } from '../../index.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { atEnd, stores } from '../helpers/cleanup.js'
import { temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import type { Database } from './with-rows.js'

export const WAIT = { timeout: 25_000, interval: 25 }

export interface HomeOptions extends StoreOptions<Personal> {
  readonly folder?: string
  readonly keepMs?: number
  readonly name?: string
  readonly url?: string
}

const distOf = (path: string): string => new URL(`../../dist/${path}`, import.meta.url).href

export class Home {
  readonly database: Database
  readonly temporary = temporaryFolder()

  constructor(database: Database) {
    this.database = database
    // Pruning waits for the reports of all nodes.
    shrinkTimeouts({ report: 1000, nodeStart: 1500 })
    vi.stubEnv('TMPDIR', this.temporary)
    onTestFinished(() => void vi.unstubAllEnvs())
  }

  journal({ url = this.database.url, name = 'shop', keepMs }: HomeOptions = {}) {
    return postgresJournal({ connectionString: url, name, keepMs, pool: this.database.pool })
  }

  async open({ folder, keepMs, name, url, ...given }: HomeOptions = {}): Promise<Store> {
    const options = {
      ...given,
      journal: this.journal({ keepMs, name, url } as HomeOptions),
    } as never
    const store = await (folder ? Store.open(folder, options) : Store.open(options))
    stores.add(store)
    atEnd(() => store.close().catch(() => {}))
    return store
  }

  /** Runs a replica in a process of its own, and resolves once `code` has printed "ready". */
  async replica(code: string, { keepMs, url = this.database.url }: HomeOptions = {}) {
    const settings = JSON.stringify({ connectionString: url, name: 'shop', keepMs })
    const program = `
      import { Store } from '${distOf('index.js')}'
      import { postgresJournal } from '${distOf('src/cluster/journals/postgres.js')}'
      const store = await Store.open({ journal: postgresJournal(${settings}) })
      ${code}`
    const child = spawn(process.execPath, ['--input-type=module', '-e', program])
    const ended = once(child, 'close')
    let text = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (part) => (text += part))
    const kill = async () => {
      child.kill('SIGKILL')
      await ended
    }
    atEnd(kill)
    await vi.waitFor(() => expect(text).toContain('ready'), WAIT)
    return { kill, output: () => text, process: child }
  }

  async number(text: string): Promise<number> {
    return Number((await this.database.values(text))[0])
  }

  last(name = 'shop'): Promise<number> {
    return this.number(`SELECT max(n) FROM tetralog_journal WHERE name = '${name}'`)
  }

  baseBytes(): Promise<number> {
    return this.number(`SELECT sum(length(item)) FROM tetralog_journal WHERE name = 'shop/base'`)
  }

  /** Waits until all of the journal's present entries are gone. */
  async pruned(name = 'shop'): Promise<void> {
    const last = await this.last(name)
    const first = () => this.number(`SELECT min(n) FROM tetralog_journal WHERE name = '${name}'`)
    await expect.poll(first, WAIT).toBeGreaterThan(last)
  }

  /** The folders of the nodes that have no directory. */
  nodeFolders(): string[] {
    return readdirSync(this.temporary).filter((name) => name.startsWith('tetralog-node-'))
  }
}

export const codesOf = async (store: Store): Promise<string[]> =>
  (await store.problems()).map(({ code }) => code)
