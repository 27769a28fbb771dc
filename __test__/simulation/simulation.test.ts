// The simulation with everything switched on. docs/internals/simulation.md says how it works, and how to add a feature to it.
import { cpSync, lstatSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { IS_LINUX } from '../cluster/children.js'
import { folders, removeFolders } from '../helpers/cleanup.js'
import { hasPostgres } from '../helpers/journal-servers.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { disturbancesOf } from './disturbances.js'
import { HOME } from './domain.mjs'
import { hasZstd } from './files.mjs'
import { EXPECTED_WARNINGS, Judge } from './judge.js'
import { checkProblems } from './problems-check.js'
import { Run, SETTLING, type Slot, WAYS } from './run.js'

allowWarnings(...EXPECTED_WARNINGS)

const IS_FULL = process.env.TETRALOG_STRESS === 'full'
/** The time for which each way begins new runs. CI makes one run of each. */
const WAY_MS = IS_FULL
  ? (Number(process.env.TETRALOG_STRESS_SECONDS ?? 600) * 1000) / WAYS.length
  : 0
/** Each fourth run of a long simulation has this many rounds, so that its store has more segments and older processes. */
const MOST_ROUNDS = IS_FULL ? 4 : 1
const ROUND_TIMEOUT_MS = 600_000

async function simulate(run: Run): Promise<void> {
  const rounds = run.seed % 4 === 0 ? MOST_ROUNDS : 1
  const disturbances = Array.from({ length: rounds }, () => disturbancesOf(run, IS_FULL)).flat()
  const half = Math.ceil(disturbances.length / 2)
  if (!run.hasNodes && run.random(2) === 0) await run.convertOlderStore()
  for (const part of [disturbances.slice(0, half), disturbances.slice(half)]) {
    await run.startAll()
    for (const disturb of part) {
      await run.watch('the work', sleep(500 + run.random(1000)))
      await disturb()
    }
    await run.everywhere('')
    await run.watch('the work', sleep(1000))
    if (part[0] !== disturbances[0]) break
    await run.closeAll()
    await run.maintain()
  }

  await run.everywhere('await work.endWork()')
  run.hasFaults = false
  await run.everywhere('await work.catchUp()')
  await run.everywhere('await work.stopExpiry()')
  await checkProblems(run)
  for (const slot of run.slots) await run.in(slot, 'await work.purge()')
  // Subscriptions, projections and consumers are still running.
  await vi.waitFor(async () => {
    const held = await run.everywhere(`return module.heldFiles(${JSON.stringify(tmpdir())})`)
    expect(held.flat(), 'removed files that still take disk space').toEqual([])
  }, SETTLING)
  const [backup, vaultBackup] = [temporaryFolder(), temporaryFolder()]
  await run.in(
    run.slots[0] as Slot,
    `await work.backUp(...${JSON.stringify([backup, vaultBackup])})`,
  )
  if (run.database) await run.watch('the pruning', run.database.pruned())
  await run.closeAll()

  const fromBucket = run.hasBuckets && run.random(2) === 0
  const vault = run.database
    ? await Store.open({ journal: run.database.journal(`${HOME.name}/vault`) })
    : await Store.open(fromBucket ? await run.buckets.restore(run.vault) : vaultBackup)
  await new Judge(run, vault).checkAll(backup).finally(() => vault.close())
}

/** Returns a folder with a copy of all that a run has written. */
function keepFiles(): string {
  const kept = mkdtempSync(join(tmpdir(), 'tetralog-simulation-'))
  const options = { recursive: true, filter: (path: string) => !lstatSync(path).isSocket() }
  for (const folder of folders) cpSync(folder, join(kept, basename(folder)), options)
  return kept
}

test.runIf(IS_LINUX).each(WAYS.filter((way) => way !== 'home' || (hasPostgres && hasZstd)))(
  'all features hold together: %s',
  async (way) => {
    const counts: Record<string, number> = {}
    const until = performance.now() + WAY_MS
    for (let seed = SEED; seed < SEED + SCALE || performance.now() < until; seed++) {
      const run = new Run(way, seed, counts)
      try {
        await simulate(run).finally(() => run.end())
      } catch (error) {
        console.error(
          `The run with TETRALOG_SEED=${seed} has failed. Its files are in ${keepFiles()}.`,
          error,
        )
        throw error
      }
      run.count('runs')
      await removeFolders()
    }
    if (IS_FULL) console.log(way, counts)
    expect(counts.register, 'the lanes have worked').toBeGreaterThan(0)
    expect(counts.erased, 'members were erased').toBeGreaterThan(0)
  },
  // The last run may begin just before the time is up.
  WAY_MS + ROUND_TIMEOUT_MS * MOST_ROUNDS * SCALE,
)
