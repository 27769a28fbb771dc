// Compares what a run has left with the model: the store, every node, and every backup.
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { expect, vi } from 'vitest'
import { Store, type StoreOptions } from '../../index.js'
import { verifyConsistency, verifyHead } from '../../src/proof/index.js'
import { copyOf, logOf } from '../cluster/nodes.js'
import { folders } from '../helpers/cleanup.js'
import { coldFiles } from '../helpers/compression.js'
import { temporaryFolder } from '../helpers/stores.js'
import { codeOf, LOGGED_LATER, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { OUTAGE_CODE } from './buckets.js'
import type { Database } from './database.js'
import { PLAINTEXT, secretsIn } from './domain.mjs'
import { contentOf } from './files.mjs'
import { historyOf } from './lanes.mjs'
import { memberNotesIn } from './members.mjs'
import { checkMembers, checkSearches, type MemberNote } from './members-check.js'
import { checkCounts, expected, observe, project } from './model.mjs'
import { readNotes } from './notes.mjs'
import { assertNoPlaintext, assertNoPlaintextBelow } from './plaintext.mjs'
import type { Run } from './run.js'
import { clear, personal } from './schemas.mjs'
import { checkTimers } from './timers-check.js'
import { checkCalls, checkEffects } from './traffic-check.js'

/** A copy of the store from some moment between two times. */
interface Copy {
  readonly folder: string
  readonly begunAt: number
  readonly endedAt: number
  /** When the last compaction before it began. */
  readonly compactedAt?: number
}

type History = ReturnType<typeof historyOf>

/** The warnings that kills, outages and wrong clocks may cause. */
export const EXPECTED_WARNINGS = [
  ...OUTAGE_WARNINGS,
  ...LOGGED_LATER,
  // A disk is replaced by a copy, or a writer of a shared directory leaves its last writes to the next one.
  'BUCKET_FAILING',
  'CLOCK_OFF',
  'RECORDED_AHEAD',
]

const stepsBefore = ({ steps }: History, member: 'begunAt' | 'endedAt', time: number): number =>
  steps.filter((step) => step[member] <= time).length

const secretsOf = (state: object): string[] =>
  secretsIn(JSON.stringify({ ...state, versions: undefined, undo: undefined }))

/** Returns each marked value in the files below a folder, with a file that has it. */
function secretsInFiles(folder: string): Map<string, string> {
  const found = new Map<string, string>()
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const path = join(folder, name)
    const content = lstatSync(path).isFile() ? contentOf(path).toString('latin1') : ''
    for (const secret of secretsIn(`${name} ${content}`)) found.set(secret, path)
  }
  return found
}

function expectNoOthers(folder: string, allowed: Iterable<string>): void {
  const found = secretsInFiles(folder)
  for (const secret of allowed) found.delete(secret)
  expect([...found], 'deleted values in the files').toEqual([])
}

export class Judge {
  readonly #run: Run
  readonly #vault: Store
  readonly #histories: History[]
  readonly #notes: ReturnType<Run['allNotes']>
  readonly #memberNotes: MemberNote[]

  /** `vault` is the restored backup of the final vault. So erasures must have reached every copy, however old. */
  constructor(run: Run, vault: Store) {
    this.#run = run
    this.#vault = vault
    this.#histories = run.slots.flatMap(({ lanes }) =>
      lanes.map((one) => historyOf(run.notes, one)),
    )
    this.#notes = run.allNotes()
    this.#memberNotes = readNotes(memberNotesIn(run.notes))
  }

  async checkAll(finalBackup: string): Promise<void> {
    const run = this.#run
    const warnings = this.#notes.filter(({ is }) => is === 'warning')
    await run.database?.dump('written')
    this.#checkNoPlaintext(warnings)
    expect(warnings.filter((one) => !EXPECTED_WARNINGS.includes(`${codeOf(one)}`))).toEqual([])
    const lagging = warnings.filter(({ message }) => message.includes('cannot use its bucket'))
    expect(lagging.filter(({ message }) => !message.includes(OUTAGE_CODE))).toEqual([])
    for (const folder of [...run.folders, finalBackup]) await this.#checkFinal(folder)
    for (const folder of run.hasBuckets ? run.folders : [])
      await this.#checkFinal(await run.buckets.restore(folder), run.buckets.of(folder).path)
    for (const folder of run.folders) run.count('cold segments', coldFiles(folder).length)
    if (run.database) await this.#checkDatabase(run.database)
    if (run.hasNodes) await this.#checkNodesAgree()
    for (const backup of this.#notes.filter(({ is }) => is === 'backup'))
      await this.#checkBackup(backup)
    for (const { steps } of this.#histories) for (const { kind } of steps) run.count(kind)
    for (const { is } of [...this.#notes, ...this.#memberNotes]) run.count(is)
  }

  /** The files are those of stores, vaults, backups, archives, abandoned disks and dumps: all but the simulation's own notes. */
  #checkNoPlaintext(warnings: readonly object[]): void {
    const { notes, journal, outputs } = this.#run
    for (const folder of folders) if (folder !== notes) assertNoPlaintextBelow(folder)
    for (const entry of journal.offered) assertNoPlaintext(entry, 'the journal')
    for (const output of outputs) assertNoPlaintext(output, 'the output of a process')
    assertNoPlaintext(JSON.stringify(warnings), 'a warning')
  }

  async #opened<T>(folder: string, options: StoreOptions, work: (store: Store) => Promise<T>) {
    const { keys, masterKeys } = this.#run
    const encryption = {
      keys: masterKeys[0] as string,
      vault: this.#vault,
      vaultIsBackedUp: true,
      personal,
      clear,
    }
    const store = await Store.open(folder, {
      integrity: { keys: keys.join(' ') },
      encryption,
      schemas: false,
      bucket: this.#run.bucketFor(folder),
      ...options,
    })
    return work(store).finally(() => store.close())
  }

  /** Returns the marked values that the lanes still show. */
  async #checkLanes(store: Store, copy: Copy): Promise<string[]> {
    const projected = await project(store)
    const shown: string[] = []
    for (const history of this.#histories) {
      const found = await observe(store, history.name, projected)
      const erased = history.states.at(-1)?.erased
      const first = stepsBefore(history, 'endedAt', copy.begunAt)
      const last = stepsBefore(history, 'begunAt', copy.endedAt)
      const allowed = history.states
        .slice(first, last + 1)
        .map((one) => expected(one, found, erased))
      const closest =
        allowed.find((one) => isDeepStrictEqual(one, found)) ??
        allowed.find((one) => isDeepStrictEqual(one.events, found.events)) ??
        allowed[0]
      const what = `${history.name} after ${first} to ${last} operations, in ${JSON.stringify(copy)}`
      expect(found, what).toEqual(closest)
      shown.push(...secretsOf(found))
    }
    return shown
  }

  /**
   * After the last compaction, only the newest key is needed, and the files have nothing but what reads show. Nor has the
   * bucket from which they were restored.
   */
  #checkFinal(folder: string, bucket?: string): Promise<void> {
    const { keys, signing } = this.#run
    const integrity = { keys: keys[0] as string }
    return this.#opened(folder, { readOnly: true, integrity }, async (store) => {
      const end = { folder, begunAt: Infinity, endedAt: Infinity }
      const shown = await this.#checkLanes(store, end)
      expectNoOthers(folder, shown)
      if (bucket !== undefined) expectNoOthers(bucket, shown)
      await checkCounts(store)
      await checkCalls(store, this.#notes)
      await checkEffects(store)
      await checkSearches(store)
      const freed = await checkMembers(store, this.#memberNotes)
      if (folder === this.#run.folders[0]) this.#run.count('claimed after an erasure', freed)
      await checkTimers(store, this.#notes, this.#run.way !== 'nodes')
      const heads = this.#notes.filter(({ is }) => is === 'head').map(({ head }) => head)
      const sizeOf = (head: string): number => verifyHead(head, signing.verifier).size
      const newest = heads.sort((one, other) => sizeOf(one) - sizeOf(other)).at(-1)
      expect((await store.verify({ since: newest })).damage).toEqual([])
      for (const head of heads) {
        const proof = await store.proveConsistency(sizeOf(head), sizeOf(newest))
        verifyConsistency(head, newest, proof, signing.verifier)
      }
    })
  }

  async #checkBackup(backup: Copy): Promise<void> {
    // Values that were gone for good when the compaction began are in no later state.
    const kept = this.#histories.flatMap((history) => {
      const first = stepsBefore(history, 'endedAt', backup.compactedAt ?? 0)
      return history.states.slice(first, stepsBefore(history, 'begunAt', backup.endedAt) + 1)
    })
    expectNoOthers(backup.folder, new Set(kept.flatMap(secretsOf)))
    const { head: since } =
      this.#notes.findLast(({ is, at }) => is === 'head' && at < backup.begunAt) ?? {}
    // A writer applies retention rules while it is read. A node's backup can write only with its journal.
    const readOnly = this.#run.hasNodes || this.#run.random(2) === 0
    await this.#opened(
      readOnly ? backup.folder : copyOf(backup.folder),
      { readOnly },
      async (store) => {
        expect((await store.verify({ since })).damage).toEqual([])
        if (readOnly) await checkCounts(store)
        await this.#checkLanes(store, backup)
        await checkSearches(store)
      },
    )
  }

  /** A node that has only the database equals the model, and each of its bookings has one row. The table has no deleted value. */
  async #checkDatabase(database: Database): Promise<void> {
    const table = await database.dump('tetralog_journal')
    const { keys, masterKeys } = this.#run
    await using store = await Store.open({
      journal: database.journal(),
      integrity: { keys: keys[0] as string },
      encryption: { keys: masterKeys[0] as string, personal, clear },
      schemas: false,
    })
    const shown = await this.#checkLanes(store, {
      folder: table,
      begunAt: Infinity,
      endedAt: Infinity,
    })
    expectNoOthers(table, shown)
    const clearValues = new Set(shown.filter((one) => !one.endsWith(PLAINTEXT)))
    expect(secretsInFiles(table).size, 'the search can read the pieces').toBeGreaterThanOrEqual(
      clearValues.size / 2,
    )
    for (const { name } of this.#histories) {
      const events = await store.stream(`${name}/bookings`).toArray()
      expect(await database.bookings(name), `the rows of ${name}`).toEqual(
        events.map(({ payload }) => payload),
      )
    }
  }

  /** All nodes, and a new one that has only the journal, have the same log and the same values. */
  async #checkNodesAgree(): Promise<void> {
    const run = this.#run
    const contentOf = async (store: Store) => ({
      id: store.id,
      log: await logOf(store),
      // Each node compacts in its own time.
      deletions: (await store.deletions().toArray()).map(({ id, kind, at }) => ({ id, kind, at })),
      snapshots: await store.snapshots.list().toArray(),
      consumers: (await store.consumers.list().toArray()).map(({ name, position }) => [
        name,
        position,
      ]),
    })
    const compare = (folders: string[], stores: Store[]): Promise<void> => {
      const [folder, ...rest] = folders
      if (folder !== undefined)
        return this.#opened(
          folder,
          { journal: run.database?.journal() ?? run.journal.way() },
          (one) => compare(rest, [...stores, one]),
        )
      // Rules may expire more while the nodes catch up.
      return vi.waitFor(async () => {
        for (const store of stores) await store.sync()
        const [first, ...others] = await Promise.all(stores.map(contentOf))
        for (const other of others) expect(other).toEqual(first)
        await this.#checkLanes(stores[0] as Store, {
          folder: 'new',
          begunAt: Infinity,
          endedAt: Infinity,
        })
      }, 60_000)
    }
    await compare([temporaryFolder(), ...run.folders], [])
  }
}
